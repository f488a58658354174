package control

import (
	"shardstream/admin/lag"
	pb "shardstream/proto/shardstream/v1"
)

// Stream is a stream as --json prints it. A nil field is unknown, because the Kinesis API does not have it.
type Stream struct {
	Name      string            `json:"name"`
	ID        *uint64           `json:"id"`
	Status    string            `json:"status"`
	Open      int               `json:"openShards"`
	Shards    *int              `json:"shards"`
	Offline   *int              `json:"offlineShards"`
	Retention uint32            `json:"retentionHours"`
	Created   string            `json:"created"`
	Tags      map[string]string `json:"tags"`
	Protected *bool             `json:"protected"`
	Auto      bool              `json:"autoDistribution,omitempty"`
	Mode      string            `json:"mode"`
	*lag.Size                   // absent if unknown

	Compression      string `json:"compression,omitempty"`
	CompressionInUse string `json:"-"`                  // empty if unknown
	MirrorOf         string `json:"mirrorOf,omitempty"` // the source of a mirror; set only by Cluster.Describe
	MaxBytes         int64  `json:"maxBytes,omitempty"`
	TrimmedBeforeMs  int64  `json:"trimmedBeforeMs,omitempty"`
	FencedMs         int64  `json:"fencedMs,omitempty"`
	StoppedMs        int64  `json:"consumersStoppedMs,omitempty"`
}

func (r *Stream) setSize(size lag.Size) {
	if !size.Partial || size.Records > 0 {
		r.Size = &size
	}
}

// Limits has the settings that only the description of one stream shows.
type Limits struct {
	KeyID     string `json:"keyId"` // empty if the stream does not encrypt new records
	MaxRecord int64  `json:"maxRecordBytes"`
}

func modeName(onDemand bool) string {
	if onDemand {
		return "on-demand"
	}
	return "provisioned"
}

// Description is a stream with its details, as --json prints it.
type Description struct {
	Stream
	Limits
	ARN       string    `json:"arn"`
	DataKeys  []DataKey `json:"dataKeys,omitzero"` // only from the brokers
	ShardList []Shard   `json:"shardList"`
	Queues    []Queue   `json:"-"`
	// MaxBytesWaits means that the stream is a mirror, whose size limit is not in force before the promotion.
	MaxBytesWaits bool `json:"-"`
}

// Shard is a shard as --json prints it.
type Shard struct {
	Shard     string    `json:"shard"`
	State     string    `json:"state"`
	HashRange [2]string `json:"hashRange"`
	Parents   []string  `json:"parents"`

	// The Kinesis API lacks these fields, and a gateway names the nodes only to an unrestricted key.
	Leader  *string  `json:"leader,omitempty"` // node id; empty if the shard has none
	Offline *bool    `json:"offline,omitempty"`
	InSync  []string `json:"inSync,omitzero"`
	// Acknowledge is "two" while a put needs any two of the in-sync replicas, and otherwise "all".
	Acknowledge string `json:"acknowledge,omitempty"`

	*Replication // only from the brokers
}

// Replication is the state of a shard's replicas.
type Replication struct {
	Factor    uint32    `json:"replicationFactor"`
	MinInSync uint32    `json:"minInSync"`
	Epoch     uint32    `json:"epoch"`
	Replicas  []Replica `json:"replicas"`
	Archived  []uint64  `json:"archived,omitempty"` // the first offset in the archive, and the offset after the last
	// These fields are absent if the leader did not respond.
	Start *uint64 `json:"start,omitempty"`
	HW    *uint64 `json:"highWatermark,omitempty"`
	End   *uint64 `json:"end,omitempty"`
}

// Replica is one copy of a shard.
type Replica struct {
	ID     uint64 `json:"id"`
	Node   string `json:"node"`
	State  string `json:"state"`
	InSync bool   `json:"inSync"`
	// The leader reports these fields for its followers.
	DurableEnd *uint64 `json:"durableEnd,omitempty"`
	CatchingUp bool    `json:"catchingUp,omitempty"`
	Remaining  uint64  `json:"remainingBytes,omitempty"`
	Total      uint64  `json:"totalBytes,omitempty"`
}

// DataKey is a data key of a stream as --json prints it. An operator must keep the wrapping key
// until the time in Needed.
type DataKey struct {
	ID      uint32 `json:"id"`
	KeyID   string `json:"keyId"` // of the wrapping key
	Created string `json:"created"`
	Retired string `json:"retired,omitempty"`     // absent while the key is in use
	Needed  string `json:"neededUntil,omitempty"` // Retired plus the retention, keyMargin and outages; absent while the key is in use
}

// Queue is a queue of a stream.
type Queue struct {
	Name    string      `json:"name"`
	Status  string      `json:"status"`
	Standby bool        `json:"standby,omitempty"`
	Leader  *string     `json:"leader,omitempty"` // node id, only from the brokers; empty while the queue is offline
	Backlog *pb.Backlog `json:"-"`                // nil if unknown
}
