package operation

import (
	"cmp"
	"reflect"
	"strconv"
	"strings"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// mention is a resource that a request names.
type mention struct {
	Address
	id       uint64          // the stream id from an iterator or page token, otherwise 0
	consumer *pb.ConsumerRef // nil if the request names the stream itself
	// queue is a queue's id. Address is then that of the queue's stream, and has no name if the queue
	// does not exist.
	queue   string
	channel string // a channel's id; Address is as for a queue
	// association is set if the request gives the stream a queue or a channel. It is the action that this needs.
	association kinesis.Op

	mapping  string // a mapping's id; Address and consumer are then those of its source
	other    string // an application's name or a role's ARN; there is no Address then
	anywhere bool   // any resource will do, because the operation checks each resource later
	inList   bool   // the queue or the channel is an entry of a list, to which no policy applies

	session *credentials.Session // that the caller asks for; Address has only the role's account then
}

// anyQueue stands for the id of the queue in a CreateQueue.
const anyQueue = "*"

// scope returns the type of a stream's part, or OnStream.
func (n mention) scope() Scope {
	switch {
	case n.mapping != "":
		return OnMapping
	case n.channel != "":
		return OnChannel
	case n.queue != "":
		return OnQueue
	case n.consumer != nil:
		return OnConsumer
	}
	return OnStream
}

// label names a stream or its part for people.
func (n mention) label() string {
	switch {
	case n.mapping != "":
		return "event-source-mapping:" + n.mapping
	case n.channel != "":
		return "channel/" + n.channel
	}
	return n.holder().String()
}

// isUnknown reports whether the mention is of a queue or a channel that does not exist.
func (n mention) isUnknown() bool { return n.Name == "" && (n.queue != "" || n.channel != "") }

// stream returns the stream, or the stream of the consumer, the queue or the channel. It returns nil
// if there is none.
func (n mention) stream(m *metadata.View) *metadata.Stream {
	if n.id != 0 {
		return m.Stream(n.id)
	}
	v, _ := n.Find(m)
	return v
}

// policy returns the resource's policy, or "" if the resource has none or does
// not exist.
func (n mention) policy(m *metadata.View) string {
	if n.queue != "" {
		if q, ok := (QueueAddress{ID: n.queue, Account: n.Account}).Find(m); ok {
			return q.Ledger.Policy
		}
		return ""
	}
	v := n.stream(m)
	switch {
	case v == nil || n.channel != "":
		return ""
	case n.consumer == nil:
		return v.Policy
	}
	return v.Consumer(n.consumer).GetPolicy()
}

// resource converts the mention to the form that an access key's lists match.
func (n mention) resource(region, ours string) credentials.Resource {
	if n.Name == "" && !n.isUnknown() {
		return credentials.Resource{ARN: "*", Stream: "*"}
	}
	account := n.Account
	if account == "" {
		account = ours
	}
	r := credentials.Resource{Name: n.Name, Stream: stream.ARN("kinesis", region, account, "stream/"+n.Name)}
	r.ARN = r.Stream
	if n.queue != "" {
		r.ARN = QueueAddress{ID: n.queue, Account: account}.ARN(region)
	}
	if n.channel != "" {
		r.ARN = ChannelARN(region, account, n.channel)
	}
	if n.consumer != nil {
		r.ARN += "/consumer/" + n.consumer.Name
		if n.consumer.CreatedS != 0 {
			r.ARN += ":" + strconv.FormatInt(n.consumer.CreatedS, 10)
		}
	}
	return r
}

// mentions returns the resources that a decoded input names. in is nil if a
// member has the wrong type; mentions then decodes only the members that name
// resources.
func (c *Call) mentions(m *metadata.View, in any) (all []mention) {
	if in == nil {
		for _, op := range []kinesis.Op{kinesis.DescribeStreamSummary, kinesis.DescribeStreamConsumer, kinesis.GetResourcePolicy, kinesis.DescribeQueue, kinesis.DescribeChannel} {
			if in, failure := kinesis.Decode(op, c.Format, c.Body); failure == nil {
				all = append(all, c.mentions(m, in)...)
			}
		}
		return all
	}
	v := reflect.ValueOf(in).Elem()
	all = appendStreams(all, member(v, "StreamName"), member(v, "StreamARN"))
	if arn := cmp.Or(member(v, "ResourceARN"), member(v, "QueueARN"), member(v, "ChannelARN")); arn != "" {
		all = append(all, resourceMention(m, arn))
	}
	if in, ok := in.(*kinesis.CreateQueueInput); ok && len(in.StreamConfigurationList) > 0 {
		// The operation refuses more than one stream.
		if a, ok := ParseARN(Deref(in.StreamConfigurationList[0].StreamARN)); ok {
			all = append(all, newQueueMentions(a)...)
		}
	}
	if in, ok := in.(*kinesis.CreateChannelInput); ok && len(in.StreamConfigurationList) > 0 {
		if a, ok := ParseARN(Deref(in.StreamConfigurationList[0].StreamARN)); ok {
			all = append(all, newChannelMentions(a)...)
		}
	}
	if arn := member(v, "ConsumerARN"); arn != "" {
		n := mentionOf(arn)
		if len(all) > 0 && all[0].Address == n.Address {
			all = all[:0] // the consumer is more specific than its own stream
		}
		all = append(all, n)
	} else if name := member(v, "ConsumerName"); name != "" && c.Op != kinesis.RegisterStreamConsumer && len(all) > 0 {
		// ConsumerName refers to a consumer of the stream in StreamARN.
		n := &all[0]
		n.consumer = &pb.ConsumerRef{Name: name}
		if stream, _ := n.Find(m); stream != nil {
			if known := stream.Consumer(n.consumer); known != nil {
				n.consumer.CreatedS = known.CreatedMs / 1000
			}
		}
	}
	if text := member(v, "ShardIterator"); text != "" {
		n := mention{}
		if i, failure := c.unsealIterator(m, text); failure == nil {
			n = mention{Address: Address{Name: i.Name}, id: uint64(i.Shard.Stream)}
		}
		all = append(all, n)
	}
	if text := member(v, "NextToken"); text != "" && c.Op == kinesis.ListShards {
		var t streamToken
		_, failure := c.unsealToken(m, TokenShards, text, &t)
		n := mention{}
		if failure == nil {
			n = mention{Address: Address{Name: t.Name}, id: t.Stream}
		}
		all = append(all, n)
	}
	return all
}

func newQueueMentions(a Address) []mention {
	return []mention{{Address: a, queue: anyQueue}, {Address: a, association: kinesis.AssociateStreamsWithQueue}}
}

func newChannelMentions(a Address) []mention {
	return []mention{{Address: a}, {Address: a, association: kinesis.AssociateStreamsWithChannel}}
}

// member returns a string member of an input, "" if there is none.
func member(v reflect.Value, name string) string {
	f := v.FieldByName(name)
	if f.Kind() == reflect.Pointer {
		f = f.Elem()
	}
	if f.Kind() != reflect.String {
		return ""
	}
	return f.String()
}

// appendStreams appends the streams that name and arn refer to. If both have
// the same name, it appends one mention.
func appendStreams(dst []mention, name, arn string) []mention {
	if name != "" {
		dst = append(dst, mention{Address: Address{Name: name}})
	}
	if arn == "" {
		return dst
	}
	n := mentionOf(arn)
	if name != "" && n.Name == name {
		dst = dst[:len(dst)-1] // prefer the ARN, which includes the account
	}
	return append(dst, n)
}

// mentionOf parses the ARN of a stream or a consumer. For a malformed ARN it
// returns the zero mention, which requires rights to all resources.
func mentionOf(arn string) mention {
	if a, ref, ok := ParseConsumerARN(arn); ok {
		return mention{Address: a, consumer: ref}
	}
	a, ok := ParseARN(arn)
	if !ok || strings.Contains(a.Name, "/") {
		return mention{}
	}
	return mention{Address: a}
}

// resourceMention is like mentionOf, but also accepts the ARN of a queue or a channel.
func resourceMention(m *metadata.View, arn string) mention {
	if id, account, ok := CutARN(arn, "channel/"); ok {
		n := mention{Address: Address{Account: account}, channel: id}
		if v, _ := m.Channel(id); v != nil && account == m.Cluster.GetAccountId() {
			n.Name = v.Name
		}
		return n
	}
	a, ok := ParseQueueARN(arn)
	if !ok {
		return mentionOf(arn)
	}
	n := mention{Address: Address{Account: a.Account}, queue: a.ID}
	if q, ok := a.Find(m); ok {
		n.Name = q.Source.Name
	}
	return n
}
