package lag

import (
	"cmp"
	"iter"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// layout names the attributes of a library's items. The table's key identifies the library.
type layout struct {
	kind                               Kind
	hashKey, rangeKey                  string
	owner, checkpoint, counter, expiry string
}

var layouts = []*layout{
	{kind: KCL, hashKey: "leaseKey", owner: "leaseOwner", checkpoint: "checkpoint", counter: "leaseCounter"},
	{kind: VMware, hashKey: "ShardID", owner: "AssignedTo", checkpoint: "Checkpoint", expiry: "LeaseTimeout"},
	{kind: Redpanda, hashKey: "StreamID", rangeKey: "ShardID", owner: "ClientID", checkpoint: "SequenceNumber", expiry: "LeaseTimeout"},
	{kind: Harlow, hashKey: "namespace", rangeKey: "shard_id", checkpoint: "sequence_number"},
	{kind: Lifion, hashKey: "consumerGroup", rangeKey: "streamName", owner: "leaseOwner", checkpoint: "checkpoint", expiry: "leaseExpiration"},
}

// layoutOf returns nil for a table of no known library.
func layoutOf(t *pb.Table) *layout {
	var key [2]*pb.KeyPart
	copy(key[:], t.Key)
	for _, l := range layouts {
		if l.hashKey == key[0].GetName() && l.rangeKey == key[1].GetName() {
			return l
		}
	}
	return nil
}

const (
	shardEnd    = "SHARD_END"
	trimHorizon = "TRIM_HORIZON"
)

// shardLease is what a table says about one shard.
type shardLease struct {
	shard                              uint32
	owner, checkpoint, counter, expiry string
	sequence                           stream.SequenceNumber // zero unless the checkpoint is a sequence number
	writtenMs, readMs                  int64                 // by the store's clock
}

// DefaultIdle is how long after its last renewal a lease counts as held, if it has no expiry time.
// By default, the KCL renews every 3.3 s.
const DefaultIdle = 30 * time.Second

// held reports whether a worker holds the lease. The KCL leaves the owner in place when it stops.
func (l shardLease) held(idle time.Duration) bool {
	untilMs := l.writtenMs + idle.Milliseconds()
	if l.expiry != "" {
		if t, err := time.Parse(time.RFC3339, l.expiry); err == nil {
			untilMs = t.UnixMilli()
		}
	}
	return l.owner != "" && l.readMs < untilMs
}

// source identifies the leases of one application for one stream, within a table.
type source struct {
	name       string // the table's name, followed by "/" and the hash key if applications share the table
	streamName string // empty unless the items name the stream
	keyPrefix  string // what precedes the shard's name in the keys of a KCL with several streams
}

type application struct {
	source
	layout   *layout
	leases   []shardLease
	stream   *metadata.Stream
	inferred bool   // only the checkpoints identify the stream
	problem  string // why stream is nil

	// candidates has the names of the streams that the checkpoints fit, if there are several.
	candidates []string
}

// parse returns the leases in an encoded item. Other items, such as the lock of KCL 3, have none.
func (l *layout) parse(table string, item []byte) (source, []shardLease) {
	if l == otherLayout {
		return parseOther(table, item)
	}
	var one shardLease
	var hashKey, rangeKey string
	for name, value := range scalars(item) {
		switch string(name) {
		case "":
		case l.hashKey:
			hashKey = string(value)
		case l.rangeKey:
			rangeKey = string(value)
		case l.owner:
			one.owner = string(value)
		case l.checkpoint:
			one.checkpoint = string(value)
		case l.counter:
			one.counter = string(value)
		case l.expiry:
			one.expiry = string(value)
		}
	}
	from, shard := source{name: table}, cmp.Or(rangeKey, hashKey)
	switch l.kind {
	case KCL:
		if one.checkpoint == "" {
			return from, nil
		}
		if parts := strings.Split(hashKey, ":"); len(parts) == 4 { // account:stream:epoch:shard
			from.streamName, from.keyPrefix, shard = parts[1], strings.TrimSuffix(hashKey, parts[3]), parts[3]
		}
	case Redpanda:
		from.streamName = hashKey[strings.LastIndexByte(hashKey, '/')+1:] // a name or an ARN
	case Harlow:
		from.name += "/" + hashKey
	case Lifion:
		return source{name: table + "/" + hashKey, streamName: rangeKey}, l.parseNested(item)
	}
	return from, appendLease(nil, shard, one)
}

// parseNested returns the leases of lifion, which keeps all shards in one item.
func (l *layout) parseNested(encoded []byte) (leases []shardLease) {
	var item pb.Item
	if proto.Unmarshal(encoded, &item) != nil {
		return nil
	}
	for _, shard := range leasestore.Get(&item, "shards").GetMap().GetAttributes() {
		text := func(name string) string { return string(leasestore.Get(shard.Value.GetMap(), name).GetScalar()) }
		one := shardLease{owner: text(l.owner), checkpoint: text(l.checkpoint), expiry: text(l.expiry)}
		if leasestore.Get(shard.Value.GetMap(), "depleted").GetTruth() {
			one.checkpoint = shardEnd
		}
		leases = appendLease(leases, shard.Name, one)
	}
	return leases
}

// appendLease appends l if shard is the full name of a shard.
func appendLease(leases []shardLease, shard string, l shardLease) []shardLease {
	var ok bool
	if l.shard, ok = stream.ParseShardName(shard); !ok || shard != stream.ShardName(l.shard) {
		return leases
	}
	if n, err := stream.ParseSequence(l.checkpoint); err == nil {
		l.sequence = n.SequenceNumber
	}
	return append(leases, l)
}

// scalars yields the name and the scalar of each attribute of an encoded Item. Decoding the item
// would allocate four objects for each attribute.
func scalars(item []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, scalar []byte) bool) {
		for attribute, rest := field(item, 1); attribute != nil; attribute, rest = field(rest, 1) {
			name, _ := field(attribute, 1)
			value, _ := field(attribute, 2)
			if scalar, _ := field(value, 2); !yield(name, scalar) {
				return
			}
		}
	}
}

// field returns the content of a message's first field with this number, and the bytes after it.
func field(message []byte, want protowire.Number) (content, rest []byte) {
	for {
		number, kind, n := protowire.ConsumeField(message)
		if n < 0 {
			return nil, nil
		}
		if number == want && kind == protowire.BytesType {
			content, _ = protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			return content, message[n:]
		}
		message = message[n:]
	}
}
