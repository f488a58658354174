package channels

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"shardstream/admin/lag"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/fieldnames"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

// Behaviour: AWS reports a channel's progress only to CloudWatch. If a DescribeChannel in JSON has the
// header "Shardstream-Progress: true", our answer has the additional member ShardstreamProgress, a
// lag.Channel.

func wantsProgress(c *operation.Call) bool {
	return c.Format == kinesis.JSON && c.Header.Get("Shardstream-Progress") == "true"
}

// answerWithProgress writes the response to DescribeChannel, with the channel's progress as an additional field.
func answerWithProgress(c *operation.Call, ch operation.Channel, out *kinesis.DescribeChannelOutput) *kinesis.Error {
	cluster := lag.Cluster{Meta: ch.Metadata, Exported: c.LagTotals.Get, Data: func(_ context.Context, node string) (pb.DataClient, error) {
		return c.Leaders.Broker(ch.Metadata, node)
	}}
	p := cluster.MeasureChannel(c.Context(), ch.Source, ch.Channel, c.Clock.NowMs(), maySeeErrors(c, ch))
	// The metadata's error field holds either a failure, or a note with the reason for a round's last dead letter.
	if note, ok := delivery.ParseLetterNote(ch.Error.GetText()); ok {
		if p.DeadLetters > 0 { // a redelivery may have delivered them all
			p.DeadLetterReason = note.Reason
			p.DeadLetterMs = p.ErrorMs
			isOfLastRound := note.Round >= ch.Rounds
			p.OnlyDeadLetters = isOfLastRound && note.DeadLetters == note.Records
		}
		p.Error, p.ErrorMs, p.Failures = "", 0, 0
		if i := slices.IndexFunc(p.Troubles, func(t lag.Trouble) bool { return t.Reason == lag.Discarded }); i >= 0 {
			p.Troubles[i].Detail = note.Reason
		}
	} else if maySeeErrors(c, ch) {
		p.Error = ch.Error.GetText()
	}
	if maySeeErrors(c, ch) {
		// Without the data key, the count has to do.
		p.UnknownNames, _ = fieldnames.Decode(c.Context(), c.Keys.Decrypt, ch.Metadata, ch.Source, ch.UnknownNames)
	}
	progress, err := json.Marshal(p)
	if err != nil {
		return c.Fail(err, operation.Subject{})
	}
	if failure := c.Reserve(len(progress)); failure != nil {
		return failure
	}
	object := kinesis.AppendOutput(c.Out[:0], kinesis.JSON, out)
	c.Out = fmt.Appendf(object[:len(object)-1], `,"ShardstreamProgress":%s}`, progress)
	return nil
}
