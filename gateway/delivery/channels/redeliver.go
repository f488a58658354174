package channels

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Behaviour: AWS never delivers a dead letter again. An UpdateChannel with the header "Shardstream-Redeliver: true" and
// no settings starts a redelivery, unless one is running. The channel stays ACTIVE, and its progress shows the result.

func wantsRedelivery(c *operation.Call) bool { return c.Header.Get("Shardstream-Redeliver") == "true" }

func redeliver(c *operation.Call, in *kinesis.UpdateChannelInput) (*kinesis.UpdateChannelOutput, *kinesis.Error) {
	if *in != (kinesis.UpdateChannelInput{ChannelARN: in.ChannelARN}) || c.Header.Get(kinesis.SchemaHeader) != "" {
		return nil, kinesis.Validation("A request for a redelivery must not change any settings.")
	}
	ch, failure := c.LocateChannel(*in.ChannelARN)
	switch {
	case failure != nil:
		return nil, failure
	case ch.Standby:
		return nil, kinesis.InvalidArgument("Channel " + ch.Name + " is a standby, so it delivers nothing until its mirror is promoted.")
	case metadata.ConsumersStopped(ch.Source.Stream):
		return nil, kinesis.InvalidArgument("Channel " + ch.Name + " delivers nothing while a fence or a restore of its stream stops the consumers.")
	}
	if failure := change(c, ch, &pb.ChangeChannel{Change: &pb.ChangeChannel_Redeliver{Redeliver: &pb.ChannelRedeliver{}}}); failure != nil {
		return nil, failure
	}
	return &kinesis.UpdateChannelOutput{ChannelDescription: describe(c, ch)}, nil
}
