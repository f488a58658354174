package permission

import (
	"cmp"
	"reflect"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/kinesis/token"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// InInput returns the resources that the decoded input of an operation names: by name, by ARN, in an iterator or in
// a page token. Each of them counts, even if the operation ignores it.
func InInput(op kinesis.Op, in any, m *metadata.View, tokens *token.Sealer) []ResourceRef {
	v := reflect.ValueOf(in).Elem()
	all := AppendStreams(nil, field(v, "StreamName"), field(v, "StreamARN"))
	if arn := cmp.Or(field(v, "ResourceARN"), field(v, "QueueARN"), field(v, "ChannelARN")); arn != "" {
		all = append(all, FromARN(m, arn))
	}
	all = append(all, sourceOfCreation(in)...)

	if arn := field(v, "ConsumerARN"); arn != "" {
		consumer := streamOrConsumer(arn)
		if len(all) > 0 && all[0].Stream == consumer.Stream {
			all = all[:0] // the consumer is more specific than its own stream
		}
		all = append(all, consumer)
	} else if name := field(v, "ConsumerName"); name != "" && op != kinesis.RegisterStreamConsumer && len(all) > 0 {
		all[0].Consumer = consumerNamed(m, all[0].Stream, name)
	}

	// An invalid iterator or token gives the zero reference, which needs permission for all resources.
	if text := field(v, "ShardIterator"); text != "" {
		s := tokens.StreamOfIterator(m, text)
		all = append(all, ResourceRef{Stream: address.Stream{Name: s.Name}, StreamID: s.ID})
	}
	if text := field(v, "NextToken"); text != "" && op == kinesis.ListShards {
		s := tokens.StreamOfShardsPage(m, text)
		all = append(all, ResourceRef{Stream: address.Stream{Name: s.Name}, StreamID: s.ID})
	}
	return all
}

// sourceOfCreation returns the resources for the stream of a new queue or channel. The operations refuse more than one stream.
func sourceOfCreation(in any) []ResourceRef {
	parse := func(arn *string, refs func(address.Stream) []ResourceRef) []ResourceRef {
		if arn == nil {
			return nil
		}
		a, ok := address.ParseStream(*arn)
		if !ok {
			return nil
		}
		return refs(a)
	}
	if in, ok := in.(*kinesis.CreateQueueInput); ok && len(in.StreamConfigurationList) > 0 {
		return parse(in.StreamConfigurationList[0].StreamARN, forNewQueue)
	}
	if in, ok := in.(*kinesis.CreateChannelInput); ok && len(in.StreamConfigurationList) > 0 {
		return parse(in.StreamConfigurationList[0].StreamARN, forNewChannel)
	}
	return nil
}

// forNewQueue returns the two resources on which CreateQueue needs permission: the future queue, and its stream.
func forNewQueue(a address.Stream) []ResourceRef {
	return []ResourceRef{{Stream: a, Queue: AnyID}, {Stream: a, Association: kinesis.AssociateStreamsWithQueue}}
}

// forNewChannel returns the stream twice: for CreateChannel itself, and for the association.
func forNewChannel(a address.Stream) []ResourceRef {
	return []ResourceRef{{Stream: a}, {Stream: a, Association: kinesis.AssociateStreamsWithChannel}}
}

// consumerNamed returns the reference to a stream's consumer. It lacks the creation time if the consumer does not exist.
func consumerNamed(m *metadata.View, a address.Stream, name string) *pb.ConsumerRef {
	ref := &pb.ConsumerRef{Name: name}
	if v, _ := a.Find(m); v != nil && v.Consumer(ref) != nil {
		return address.ConsumerRef(v.Consumer(ref))
	}
	return ref
}

// field returns a string field of an input, or "" if there is none.
func field(v reflect.Value, name string) string {
	f := reflect.Indirect(v.FieldByName(name))
	if f.Kind() != reflect.String {
		return ""
	}
	return f.String()
}

// AppendStreams appends the streams that name and arn refer to. If both have the same name, it appends one reference.
func AppendStreams(dst []ResourceRef, name, arn string) []ResourceRef {
	if name != "" {
		dst = append(dst, Stream(name))
	}
	if arn == "" {
		return dst
	}
	r := streamOrConsumer(arn)
	if name != "" && r.Stream.Name == name {
		dst = dst[:len(dst)-1] // prefer the ARN, which includes the account
	}
	return append(dst, r)
}

// streamOrConsumer parses the ARN of a stream or a consumer. For a malformed ARN it returns the zero reference, which
// needs permission for all resources.
func streamOrConsumer(arn string) ResourceRef {
	if a, consumer, ok := address.ParseConsumer(arn); ok {
		return ResourceRef{Stream: a, Consumer: consumer}
	}
	a, ok := address.ParseStream(arn)
	if !ok || strings.Contains(a.Name, "/") {
		return ResourceRef{}
	}
	return ResourceRef{Stream: a}
}

// FromARN returns the reference to a stream, a consumer, a queue or a channel. For a malformed ARN it returns the zero reference.
func FromARN(m *metadata.View, arn string) ResourceRef {
	if id, account, ok := address.Cut(arn, "channel/"); ok {
		r := ResourceRef{Stream: address.Stream{Account: account}, Channel: id}
		if v, _ := m.Channel(id); v != nil && account == m.Cluster.GetAccountId() {
			r.Stream.Name = v.Name
		}
		return r
	}
	queue, ok := address.ParseQueue(arn)
	if !ok {
		return streamOrConsumer(arn)
	}
	r := ResourceRef{Stream: address.Stream{Account: queue.Account}, Queue: queue.ID}
	if _, source, exists := queue.Find(m); exists {
		r.Stream.Name = source.Name
	}
	return r
}
