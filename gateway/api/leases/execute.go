package leases

import (
	"context"
	"net/http"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file sends requests to the lease store. The store keeps its state in a ledger, an internal stream with one shard, and
// that shard's leader runs all requests.

var (
	unknownOutcome = &kinesis.Error{
		Status: http.StatusInternalServerError, Code: kinesis.CodeInternalFailure,
		Message: "The leader of the lease store did not respond. The request may have taken effect.",
	}
	throttled = &kinesis.Error{
		Status: http.StatusBadRequest, Code: kinesis.CodeThrottling,
		Message: "Too many calls wait for the lease store.",
	}

	subject = operation.Subject{Name: metadata.LeaseLedger}
)

// OwnStore returns the part of the lease store in which gateways keep the state of event source mappings and mirrors.
func OwnStore(s *operation.Service) ownstore.Store {
	return func(ctx context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		c := s.OwnCall(ctx, "lambda:Checkpoint")
		defer c.StopWaiting()
		response, failure := execute(c, request, "")
		if failure != nil {
			return nil, failure
		}
		return response, nil
	}
}

// executeForClient is like execute. While a mirror copies a table from its source, the table is locked, and the store refuses a
// client's change with the failure Copied. A deleted mirror or an interrupted promotion leaves that lock behind. So if no mirror
// copies the table any more, executeForClient unlocks it and repeats the request.
func executeForClient(c *operation.Call, request *pb.LeaseRequest, changed string) (*pb.LeaseResponse, *kinesis.Error) {
	for {
		response, failure := execute(c, request, changed)
		t := response.GetFailure().GetCopied()
		if t == nil {
			return response, failure
		}
		if m, failure := c.Linearizable(); failure != nil || m.CopierOf(t.Mirror, t.Name) != nil {
			return response, failure
		}
		if err := mirrorstate.Store(OwnStore(c.Service)).Copy(t.Mirror, t.Name).Unlock(c.Context()); err != nil {
			return nil, c.Fail(err, subject)
		}
	}
}

// execute runs a request in the store. The first valid CreateTable creates the store's ledger. changed
// is a table that the request changes, or empty if the request may be repeated.
func execute(c *operation.Call, request *pb.LeaseRequest, changed string) (*pb.LeaseResponse, *kinesis.Error) {
	m := c.Metacache.Load()
	var failure *kinesis.Error
	if m.StreamByName(metadata.LeaseLedger) == nil {
		if m, failure = c.Linearizable(); failure != nil {
			return nil, failure
		}
	}
	if m.StreamByName(metadata.LeaseLedger) == nil {
		// Without a ledger, the store is empty. A request that would change nothing in an empty store needs no ledger.
		if response, changes := leasestore.NewStore(leasestore.DefaultLimits).Execute(request, 0); len(changes) == 0 {
			return response, nil
		}
		if m, failure = createLedger(c); failure != nil {
			return nil, failure
		}
	}
	ledger := m.StreamByName(metadata.LeaseLedger)
	return atLeader(c, leaders.Target{Metadata: m, Stream: ledger, Shard: ledger.Shards[0]}, request, changed)
}

// createLedger returns metadata that has the ledger.
func createLedger(c *operation.Call) (*metadata.View, *kinesis.Error) {
	create := &pb.CreateStream{Name: metadata.LeaseLedger, ShardCount: 1, LeaseStore: true}
	result, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_CreateStream{CreateStream: create}})
	if err != nil {
		return nil, c.Fail(err, subject)
	}
	if failure := c.Refused(result, subject); failure != nil {
		return nil, failure
	}
	m, err := c.Metacache.Await(c.Context(), func(m *metadata.View) bool { return m.StreamByName(metadata.LeaseLedger) != nil })
	if err != nil {
		return nil, c.Fail(err, subject)
	}
	return m, nil
}

// atLeader sends a request to the store's leader. It never repeats a change that may have taken effect, because the change could
// then be applied twice, and returns unknownOutcome instead. Before it returns that error, it retries a DescribeTable in place of
// the change until the store serves again. An SDK would otherwise use up its retries during one failover.
func atLeader(c *operation.Call, ledger leaders.Target, asked *pb.LeaseRequest, changed string) (*pb.LeaseResponse, *kinesis.Error) {
	request := asked
	var response *pb.LeaseResponse
	err := c.AtLeader(ledger, func(ctx context.Context, data pb.DataClient) (_ pb.ErrorKind, _ string, err error) {
		response, err = data.Lease(ctx, request)
		inDoubt := err != nil || (response.Error != pb.ErrorKind_ERROR_KIND_NONE && !response.NoEffect)
		if inDoubt && changed != "" {
			request = &pb.LeaseRequest{Call: &pb.LeaseRequest_DescribeTable{DescribeTable: changed}}
		}
		return response.GetError(), response.GetDetail(), err
	})
	switch {
	case request != asked:
		return nil, unknownOutcome
	case operation.KindOf(err) == stream.Throttled:
		return nil, throttled
	case operation.KindOf(err) == stream.NotFound:
		return nil, c.Fail(leaders.ErrMoved, subject) // clients would take NotFound for a missing table
	case err != nil:
		return nil, c.Fail(err, subject)
	}
	return response, nil
}
