// Package address parses and builds the ARNs of streams and their parts, and finds what they name in the metadata.
package address

import (
	"crypto/rand"
	"strconv"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// DefaultRegion is the region of a request whose signature names none.
const DefaultRegion = "us-east-1"

// Stream identifies the stream that a request names by StreamName or by ARN.
type Stream struct {
	Name    string
	Account string // "" means the cluster's own account
}

// OfStream returns the address for a request's StreamName and StreamARN. An empty string means that the
// field is absent, because validation refuses empty fields.
func OfStream(name, arn string) (Stream, *kinesis.Error) {
	switch {
	case arn == "" && name == "":
		return Stream{}, kinesis.NoStreamAddress("streamName")
	case arn == "":
		return Stream{Name: name}, nil
	}
	a, ok := ParseStream(arn)
	if !ok {
		return Stream{}, kinesis.ForeignARN(arn)
	}
	if name != "" && name != a.Name {
		return Stream{}, kinesis.Errorf(kinesis.CodeInvalidArgument, "Input stream name %s doesn't match the inferred name in stream arn %s", name, a.Name)
	}
	return a, nil
}

// ParseStream parses arn:PARTITION:kinesis:REGION:ACCOUNT:stream/NAME. It ignores the partition and the region.
func ParseStream(arn string) (a Stream, ok bool) {
	a.Name, a.Account, ok = Cut(arn, "stream/")
	return a, ok
}

// Cut returns the account of a Kinesis ARN, and its resource without the prefix.
func Cut(arn, prefix string) (name, account string, ok bool) {
	parts := strings.SplitN(arn, ":", 6)
	if len(parts) != 6 || parts[0] != "arn" || parts[2] != "kinesis" {
		return "", "", false
	}
	name, ok = strings.CutPrefix(parts[5], prefix)
	if !ok || name == "" {
		return "", "", false
	}
	return name, parts[4], true
}

// Find returns the stream, or nil if it does not exist. It also returns the account that error texts should name.
func (a Stream) Find(m *metadata.View) (v *metadata.Stream, account string) {
	ours := m.Cluster.GetAccountId()
	if a.Account != "" && a.Account != ours {
		return nil, a.Account
	}
	v = m.StreamByName(a.Name)
	if v != nil && metadata.IsLedger(v.Stream) {
		return nil, ours // a stream's ARN can have a slash, and so spell the name of a ledger
	}
	return v, ours
}

// Filtered returns the stream that an entry of a StreamFilter matches, or nil. It compares creation times
// by their seconds, because some clients drop the fraction.
func Filtered(m *metadata.View, arn string, created *kinesis.Timestamp) *metadata.Stream {
	a, _ := ParseStream(arn) // the zero address matches no stream
	if v, _ := a.Find(m); v != nil && (created == nil || int64(*created)/1000 == v.CreatedMs/1000) {
		return v
	}
	return nil
}

// ParseConsumer parses STREAM-ARN/consumer/NAME:SECONDS.
func ParseConsumer(arn string) (a Stream, ref *pb.ConsumerRef, ok bool) {
	streamARN, consumer, ok := strings.CutLast(arn, "/consumer/")
	if !ok {
		return a, nil, false
	}
	a, ok = ParseStream(streamARN)
	name, seconds, found := strings.Cut(consumer, ":")
	created, err := strconv.ParseInt(seconds, 10, 64)
	if !ok || !found || name == "" || err != nil || created <= 0 {
		return a, nil, false
	}
	return a, &pb.ConsumerRef{Name: name, CreatedS: created}, true
}

// ConsumerRef returns the name and the creation second by which a consumer's ARN identifies it.
func ConsumerRef(c *pb.Consumer) *pb.ConsumerRef {
	return &pb.ConsumerRef{Name: c.Name, CreatedS: c.CreatedMs / 1000}
}

// Queue identifies the queue that a request names by its ARN.
type Queue struct{ ID, Account string }

// NewQueueID returns a random id in the form that AWS gives to queues.
func NewQueueID() string { return strings.ToLower(rand.Text()[:17]) }

// ParseQueue parses arn:PARTITION:kinesis:REGION:ACCOUNT:queue/ID. It ignores the partition and the region.
func ParseQueue(arn string) (a Queue, ok bool) {
	a.ID, a.Account, ok = Cut(arn, "queue/")
	return a, ok
}

func (a Queue) ARN(region string) string {
	return stream.ARN("kinesis", region, a.Account, "queue/"+a.ID)
}

// NotFound returns AWS's error for a queue that does not exist.
func (a Queue) NotFound() *kinesis.Error {
	return kinesis.Errorf(kinesis.CodeResourceNotFound,
		"Queue %s under account %s not found.", a.ID, a.Account)
}

// Find returns the queue's ledger, in any state, and the stream whose records the queue delivers.
func (a Queue) Find(m *metadata.View) (ledger, source *metadata.Stream, exists bool) {
	ledger = m.StreamByName(metadata.LedgerName(a.ID))
	if ledger == nil || a.Account != m.Cluster.GetAccountId() {
		return nil, nil, false
	}
	source = m.Stream(ledger.Queue.GetStreamId())
	return ledger, source, source != nil
}

func ChannelARN(region, account, id string) string {
	return stream.ARN("kinesis", region, account, "channel/"+id)
}

// MappingARN returns the ARN of an event source mapping.
func MappingARN(region, account, id string) string {
	return stream.ARN("lambda", region, account, "event-source-mapping:"+id)
}
