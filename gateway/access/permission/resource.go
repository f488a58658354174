package permission

import (
	"cmp"
	"strconv"
	"strings"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// ResourceRef is a resource that a request names. The resource need not exist. The zero value stands for all resources.
type ResourceRef struct {
	// Stream is the stream, or the stream of the part below. It has no name if a queue or a channel does not exist.
	Stream   address.Stream
	StreamID uint64 // from an iterator or a page token, otherwise 0

	// These fields name a part of the stream. A mapping that reads through a consumer has both.
	Consumer *pb.ConsumerRef
	Queue    string // an id, or AnyID
	Channel  string // an id
	Mapping  string // an id, or AnyID

	// Association is set if the request gives the stream a queue or a channel. It is the action that this needs.
	Association kinesis.Op
	// InList means that the queue or the channel is an entry of a list, to which no policy applies.
	InList bool

	// These fields name resources without a stream.
	Application  string               // the name of a lease table, or of a namespace of metrics
	DeliveryRole string               // an ARN
	Session      *credentials.Session // that the caller asks for; Stream has only the role's account then
	Anywhere     bool                 // any resource will do, because the operation checks each resource later
}

// AnyID stands for the id of a queue or a mapping that the request creates.
const AnyID = "*"

// Stream returns the reference to a stream of the cluster's account.
func Stream(name string) ResourceRef { return ResourceRef{Stream: address.Stream{Name: name}} }

// Mapping returns the reference to an event source mapping. consumer is NAME:SECONDS, or empty.
func Mapping(streamName, consumer, id string) ResourceRef {
	r := Stream(streamName)
	r.Mapping = id
	if name, seconds, ok := strings.Cut(consumer, ":"); ok {
		created, _ := strconv.ParseInt(seconds, 10, 64) // the creation has checked the form
		r.Consumer = &pb.ConsumerRef{Name: name, CreatedS: created}
	}
	return r
}

// MappingOf returns the reference to an existing mapping of a stream.
func MappingOf(v *metadata.Stream, mapping *pb.Mapping) ResourceRef {
	return Mapping(v.Name, mapping.Settings.GetConsumer(), mapping.Id)
}

// Delivery returns the reference to a delivery of a stream. The id can be AnyID. For a kind of delivery that is not a resource in
// the AWS APIs, it returns the reference to the stream, whose permissions then apply.
func Delivery(streamName string, d metadata.Delivery) ResourceRef {
	r := Stream(streamName)
	switch d.Kind {
	case metadata.KindMapping:
		return Mapping(streamName, d.FanOut, d.ID)
	case metadata.KindQueue:
		r.Queue = d.ID
	case metadata.KindChannel:
		r.Channel = d.ID
	}
	return r
}

// ToSee returns the action that a caller needs to see a delivery of a kind.
func ToSee(kind metadata.Kind) kinesis.Op { return kinesis.Op(kind.DescribeAction) }

// Reading returns the action with which a mapping reads, and its source.
func (r ResourceRef) Reading() (kinesis.Op, ResourceRef) {
	r.Mapping = ""
	if r.Consumer != nil {
		return kinesis.SubscribeToShard, r
	}
	return kinesis.GetRecords, r
}

// IsUnknown reports whether the reference is to a queue or a channel that does not exist.
func (r ResourceRef) IsUnknown() bool {
	return r.Stream.Name == "" && (r.Queue != "" || r.Channel != "")
}

// scope returns the type of a stream's part, or OnStream.
func (r ResourceRef) scope() Scope {
	switch {
	case r.Mapping != "":
		return OnMapping
	case r.Channel != "":
		return OnChannel
	case r.Queue != "":
		return OnQueue
	case r.Consumer != nil:
		return OnConsumer
	}
	return OnStream
}

// label names a stream or its part for people.
func (r ResourceRef) label() string {
	switch {
	case r.Mapping != "":
		return "event-source-mapping:" + r.Mapping
	case r.Channel != "":
		return "channel/" + r.Channel
	}
	return r.holder().String()
}

// findStream returns the stream, or the stream of the part. It returns nil if there is none.
func (r ResourceRef) findStream(m *metadata.View) *metadata.Stream {
	if r.StreamID != 0 {
		return m.Stream(r.StreamID)
	}
	v, _ := r.Stream.Find(m)
	return v
}

// policyTexts has the policies that apply to a resource. A text is empty if there is no such policy.
type policyTexts struct {
	own       string
	inherited string // of the stream of a consumer, a queue or a channel
}

func (t policyTexts) isEmpty() bool { return t.own == "" && t.inherited == "" }

func (r ResourceRef) policyTexts(m *metadata.View) policyTexts {
	return policyTexts{own: r.policy(m), inherited: r.inheritedPolicy(m)}
}

// policy returns the resource's own policy, or "" if the resource has none or does not exist.
func (r ResourceRef) policy(m *metadata.View) string {
	if r.Queue != "" {
		ledger, _, exists := address.Queue{ID: r.Queue, Account: r.Stream.Account}.Find(m)
		if !exists {
			return ""
		}
		return ledger.Policy
	}
	v := r.findStream(m)
	switch {
	case v == nil || r.Channel != "":
		return ""
	case r.Consumer == nil:
		return v.Policy
	}
	return v.Consumer(r.Consumer).GetPolicy()
}

// inheritedPolicy returns the policy of the stream of a consumer, a queue or a channel. It returns "" for a stream.
func (r ResourceRef) inheritedPolicy(m *metadata.View) string {
	if r.Consumer == nil && r.Queue == "" && r.Channel == "" {
		return ""
	}
	if v := r.findStream(m); v != nil {
		return v.Policy
	}
	return ""
}

// arns converts the reference to the form that lists and policies match.
func (r ResourceRef) arns(region, ours string) credentials.Resource {
	if r.Stream.Name == "" && !r.IsUnknown() {
		return credentials.Resource{ARN: "*", Stream: "*"}
	}
	account := cmp.Or(r.Stream.Account, ours)
	ofStream := stream.ARN("kinesis", region, account, "stream/"+r.Stream.Name)
	arn := ofStream
	if r.Queue != "" {
		arn = address.Queue{ID: r.Queue, Account: account}.ARN(region)
	}
	if r.Channel != "" {
		arn = address.ChannelARN(region, account, r.Channel)
	}
	if r.Consumer != nil {
		arn += "/consumer/" + r.Consumer.Name
		if r.Consumer.CreatedS != 0 {
			arn += ":" + strconv.FormatInt(r.Consumer.CreatedS, 10)
		}
	}
	return credentials.Resource{Name: r.Stream.Name, Stream: ofStream, ARN: arn}
}

// forLists returns the ARNs that the caller's list of streams must cover. For a mapping, that is the ARN of its stream, even if
// the mapping reads through a consumer. So a list that has only the consumer's ARN does not cover the mapping.
func (r ResourceRef) forLists(arns credentials.Resource) credentials.Resource {
	if r.Mapping != "" {
		arns.ARN = arns.Stream
	}
	return arns
}

// withParts returns the reference, and for a stream also those to its consumers and queues.
func (r ResourceRef) withParts(m *metadata.View) []ResourceRef {
	all := []ResourceRef{r}
	v := r.findStream(m)
	if v == nil || r.Consumer != nil || r.Queue != "" {
		return all
	}
	a := address.Stream{Name: v.Name, Account: m.Cluster.AccountId}
	for _, consumer := range v.Consumers {
		all = append(all, ResourceRef{Stream: a, Consumer: address.ConsumerRef(consumer)})
	}
	for _, name := range m.LedgerNames() {
		if ledger := m.StreamByName(name); ledger.Queue.GetStreamId() == v.Id {
			all = append(all, ResourceRef{Stream: a, Queue: metadata.QueueID(ledger.Stream)})
		}
	}
	return all
}

// deliveriesOf returns the channels and the mappings of a stream, which may be nil. They read without a caller.
func deliveriesOf(v *metadata.Stream) (all []ResourceRef) {
	if v == nil {
		return nil
	}
	for _, ch := range v.Channels {
		all = append(all, ResourceRef{Stream: address.Stream{Name: v.Name}, Channel: ch.Id})
	}
	for _, mapping := range v.Mappings {
		all = append(all, MappingOf(v, mapping))
	}
	return all
}
