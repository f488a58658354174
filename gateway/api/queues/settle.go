package queues

import (
	"context"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: an acknowledgement, a restore and a change of visibility answer 200 with two lists, even
// if all entries fail.
//   - A handle is valid only for its queue, and only for dead letters or only for other records.
//   - With an older handle, an acknowledgement and a restore succeed and do nothing. A change of
//     visibility fails.
//   - If the queue leader does not answer, the whole call fails, so that SDKs repeat it.

// results is the output of all five operations, whose shapes differ only in their names.
type results = kinesis.AcknowledgeQueueRecordsOutput

type (
	plainEntry = struct{ ReceiptHandle *string }
	entry      = struct {
		ReceiptHandle            *string
		VisibilityTimeoutSeconds *int32
	}
)

func plainEntries[E ~plainEntry](list []E) []entry {
	entries := make([]entry, len(list))
	for i, e := range list {
		entries[i].ReceiptHandle = plainEntry(e).ReceiptHandle
	}
	return entries
}

// settleEntries checks the entries' receipt handles, and asks the queue leader to apply an action to their records.
func settleEntries[E ~entry](call *operation.Call, arn string, action pb.Settlement_Action, entries []E) (*results, *kinesis.Error) {
	q, failure := call.ServingQueue(arn)
	if failure != nil {
		return nil, failure
	}
	c := newQueueCall(call, q)
	out := &results{Successful: make([]kinesis.AcknowledgeQueueRecordsResultEntry, 0, len(entries))}
	refuse := func(handle string, e *kinesis.Error) {
		out.Failed = append(out.Failed, kinesis.AcknowledgeQueueRecordsErrorEntry{ReceiptHandle: handle, ErrorCode: e.Code, ErrorMessage: &e.Message})
	}
	signer := newSigner(q, c.dead)
	handles, settlements := make([]string, 0, len(entries)), make([]*pb.Settlement, 0, len(entries))
	for _, e := range entries {
		handle, seconds := *entry(e).ReceiptHandle, operation.Deref(entry(e).VisibilityTimeoutSeconds)
		receipt := signer.receipt(handle)
		if receipt == nil {
			refuse(handle, kinesis.InvalidArgument("The ReceiptHandle is not valid for this queue."))
			continue
		}
		handles = append(handles, handle)
		settlements = append(settlements, &pb.Settlement{Action: action, Receipt: receipt, VisibilityMs: uint32(seconds) * 1000})
	}
	if len(settlements) == 0 {
		return out, nil
	}
	c.injectRedeliveries(q.Source.Name, settlements)
	outcomes, err := c.settle(settlements)
	if err != nil {
		return nil, c.fail(err)
	}
	for i, handle := range handles {
		switch outcomes[i] {
		case pb.SettleResponse_OUTCOME_DONE:
			out.Successful = append(out.Successful, kinesis.AcknowledgeQueueRecordsResultEntry{ReceiptHandle: handle})
		case pb.SettleResponse_OUTCOME_TOO_LONG:
			refuse(handle, kinesis.InvalidArgument("A record can be hidden for at most 43200 seconds after it was received."))
		default:
			refuse(handle, kinesis.InvalidArgument("The record is not in flight with this ReceiptHandle."))
		}
	}
	return out, nil
}

// settle returns one outcome for each settlement, after the queue leader has committed them.
func (c queueCall) settle(settlements []*pb.Settlement) ([]pb.SettleResponse_Outcome, error) {
	var response *pb.SettleResponse
	err := c.atQueueLeader(func(ctx context.Context, data pb.DataClient) (_ pb.ErrorKind, _ string, err error) {
		response, err = data.Settle(ctx, &pb.SettleRequest{Ledger: c.ledger, Dead: c.dead, Settlements: settlements})
		return response.GetError(), response.GetDetail(), err
	})
	if err == nil && len(response.Outcomes) != len(settlements) {
		err = stream.Errorf(stream.Internal, "gateway.settle", "%d outcomes for %d settlements", len(response.Outcomes), len(settlements))
	}
	return response.GetOutcomes(), err
}
