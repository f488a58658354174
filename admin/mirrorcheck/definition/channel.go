package definition

import (
	"cmp"
	"maps"
	"strings"

	"shardstream/internal/columns"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// startTag sets the starting position of a new channel. A standby gets its position from its counterpart instead.
const startTag = "shardstream:from"

// Channel has the settings of a channel.
type Channel struct {
	FreshnessSeconds uint32      `json:"freshnessSeconds"`
	Logging          Logging     `json:"logging"`
	Output           Output      `json:"output"`
	Destination      Destination `json:"destination"`
	// Columns is the digest of a table's columns, because a schema can have other versions under the same ARN.
	// It is empty if the site does not report it.
	Columns string `json:"columns,omitempty"`
}

// Logging is a channel's logging configuration.
type Logging struct {
	Enabled bool   `json:"enabled"`
	Group   string `json:"group"` // empty for the default
	Stream  string `json:"stream"`
}

// Output says what a channel writes.
type Output struct {
	Format          string `json:"format"`
	Compression     string `json:"compression"`
	Schema          string `json:"schema"` // an ARN
	PartitionColumn string `json:"partitionColumn"`
}

// Destination says where a channel writes. It has either a bucket or a table.
type Destination struct {
	Role   string `json:"role"`
	KMSKey string `json:"kmsKey"`

	Bucket       string `json:"bucket"`
	BucketOwner  string `json:"bucketOwner"`
	KeyTemplate  string `json:"keyTemplate"`
	StorageClass string `json:"storageClass"`

	TableBucket string `json:"tableBucket"` // an ARN
	Namespace   string `json:"namespace"`
	Table       string `json:"table"`

	DeadLetterBucket string `json:"deadLetterBucket"`
	DeadLetterOwner  string `json:"deadLetterOwner"`
	DeadLetterPrefix string `json:"deadLetterPrefix"` // empty for the default
}

func defineChannel(r *Resource, _ *metadata.View, v *metadata.Stream) {
	ch := metadata.ChannelByID(v.Stream, r.ID)
	r.Channel = channelOf(ch)
	r.Creating = ch.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING
	r.Failed = ch.Status == pb.ChannelStatus_CHANNEL_STATUS_FAILED
	r.Tags = maps.Clone(r.Tags)
	delete(r.Tags, startTag)
}

func channelOf(ch *pb.Channel) Channel {
	// Default names contain the channel's id, so each site needs its own.
	unlessDefault := func(name string) string {
		if strings.Contains(name, ch.Id) {
			return ""
		}
		return name
	}
	s := ch.Settings
	objects, table := s.GetObjects(), metadata.NewestTable(ch)
	c := Channel{
		FreshnessSeconds: s.GetFreshnessS(),
		Output: Output{
			Format: s.GetFormat(), Compression: s.GetCompression(), Schema: table.GetSchemaArn(), PartitionColumn: table.GetPartitionColumn(),
		},
		Destination: Destination{
			Role:             s.GetRoleArn(),
			KMSKey:           s.GetKmsKeyId(),
			Bucket:           objects.GetBucket().GetName(),
			BucketOwner:      objects.GetBucket().GetOwner(),
			KeyTemplate:      objects.GetKeyTemplate(),
			StorageClass:     objects.GetStorageClass(),
			TableBucket:      table.GetBucketArn(),
			Namespace:        table.GetNamespace(),
			Table:            table.GetName(),
			DeadLetterBucket: s.GetDeadLetters().GetName(),
			DeadLetterOwner:  s.GetDeadLetters().GetOwner(),
			DeadLetterPrefix: unlessDefault(s.GetDeadLetterPrefix()),
		},
	}
	if schema, err := columns.Load(table.GetSchema(), table.GetPartitionColumn()); err == nil { // only a table has one
		c.Columns = schema.Digest()
	}
	if s.GetLogging() {
		c.Logging = Logging{Enabled: true, Group: unlessDefault(s.LogGroup), Stream: s.LogStream}
	}
	return c
}

// compareChannels notes each setting in which a channel differs from its counterpart at the source.
//
// Output and Logging are compared as whole structs, so the function first makes two fields equal in its local variables. The
// schema has a comparison of its own, and must not count as an output format too. And if the source has the default log group,
// the mirror's group does not count, because no update can return a channel to the default.
//
// A channel that is CREATING or FAILED only at the mirror has not passed the check of its destination, so it might deliver
// nothing after a failover. CREATING counts as copyable, because a copy of the settings waits until the channel has left that
// status.
func compareChannels(p *Pair) {
	source, local := p.Source.Channel, p.Local.Channel
	if source.Output.Schema != "" && local.Output.Schema != "" {
		otherColumns := source.Columns != "" && source.Columns != local.Columns
		p.note(Schema, manual, otherColumns || withoutRegions(source.Output.Schema) != withoutRegions(local.Output.Schema))
		local.Output.Schema = source.Output.Schema
	}
	source.Logging.Group = cmp.Or(source.Logging.Group, local.Logging.Group)
	p.note("freshness", minor, source.FreshnessSeconds != local.FreshnessSeconds)
	p.note("logging", minor, source.Logging != local.Logging)
	p.note("output format", manual, source.Output != local.Output)
	p.note("destination", kept, source.Destination != local.Destination)
	p.note("CREATING status", critical, p.Local.Creating && !p.Source.Creating)
	p.note("FAILED status", manual, p.Local.Failed && !p.Source.Failed)
}
