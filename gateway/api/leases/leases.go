// Package leases serves the DynamoDB calls of Kinesis consumers from the lease store.
package leases

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/api/leases/dynamodb"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/membudget"
	"shardstream/internal/memplan"
	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

const (
	targetPrefix = "DynamoDB_20120810."

	// These constants estimate the memory that a call reserves. A parsed request counts parsedFactor times its body, plus
	// itemAllowance bytes for the store's response. A Scan or a Query adds pageAllowance bytes.
	parsedFactor  = 100
	itemAllowance = 128 << 10
	pageAllowance = 1 << 20
	// The leader decodes a value again for each use of its placeholder, at substitutedFactor times its size.
	substitutedFactor = 40

	// A response counts renderFactor times its size while it becomes JSON, because an escape has six
	// bytes and buffers grow by copying.
	renderFactor = 20
)

type budgets struct{ parsed, rendering *membudget.Budget }

// API returns the DynamoDB API of one gateway.
func API(plan memplan.Gateway) *operation.API {
	classes := make(map[string]operation.Class)
	for _, op := range dynamodb.Operations {
		classes[op] = classOf(op)
	}
	b := budgets{membudget.New(plan.LeaseRequests), membudget.New(plan.LeaseResponses)}
	return &operation.API{
		Prefix: "dynamodb:", Service: "dynamodb", Operations: classes, Routine: "ConditionalCheckFailedException",
		Serves: serves, Operation: operationOf, Reply: reply, Serve: b.serve,
	}
}

func classOf(op string) operation.Class {
	switch {
	case op == "GetItem", op == "Scan", op == "Query":
		return operation.Data
	case strings.Contains(op, "Item"):
		return operation.DataOnce
	case strings.HasPrefix(op, "Describe"), strings.HasPrefix(op, "List"):
		return operation.Control
	}
	return operation.Change
}

// serves leaves requests with a content type of Kinesis to that API, which has an error for them.
func serves(r *transport.Request) bool {
	if !strings.HasPrefix(r.Header.Get("X-Amz-Target"), targetPrefix) {
		return false
	}
	t := transport.MediaType(r.Header.Get("Content-Type"))
	return t != transport.FormatOf(t).ContentType()
}

func operationOf(r *transport.Request) string {
	return r.Header.Get("X-Amz-Target")[len(targetPrefix):]
}

func acquire(c *operation.Call, share membudget.Share, n int64) bool {
	return share.TryAcquire(n) || share.Acquire(c.Context(), n) == nil
}

func (b budgets) serve(c *operation.Call) *kinesis.Error {
	op, share := operationOf(c.Request), b.parsed.For(c.Owner)
	cost := int64(itemAllowance + parsedFactor*min(len(c.Body), dynamodb.MaxBody))
	if op == "Scan" || op == "Query" {
		cost += pageAllowance
	}
	if !acquire(c, share, cost) {
		return busy()
	}
	defer share.Release(cost)
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	r, refusal := dynamodb.Parse(op, c.Body, m.Cluster.GetAccountId())
	if refusal != nil {
		return refuse(c, refusal)
	}
	if denied := c.AuthorizeLeases("table", r.Tables()...); denied != nil {
		return denied
	}
	if failure := injectedError(c, r.Tables()); failure != nil {
		return failure
	}
	if more := substitutedFactor*int64(r.Substituted()) - cost; more > 0 {
		if !share.TryAcquire(more) { // waiting while holding memory could deadlock
			return busy()
		}
		defer share.Release(more)
	}
	if w := r.Lease.GetWrite(); w.GetToken() != "" {
		// A token counts only for its first table, so other applications can neither probe nor block it.
		sum := sha256.Sum256([]byte(r.Tables()[0] + "/" + w.Token))
		w.Token = hex.EncodeToString(sum[:16])
	}
	// Without authentication, the first table stands for the caller.
	r.Lease.Caller = c.Owner
	if c.Owner == "" && len(r.Tables()) > 0 {
		r.Lease.Caller = r.Tables()[0]
	}
	changed := ""
	if r.Changes() {
		changed = r.Tables()[0]
	}
	response, failure := executeForClient(c, r.Lease, changed)
	if failure != nil {
		return failure
	}
	return b.render(c, r, response)
}

func (b budgets) render(c *operation.Call, r *dynamodb.Request, response *pb.LeaseResponse) *kinesis.Error {
	// serve has already reserved itemAllowance, which covers a small response.
	if cost := min(b.rendering.Size, renderFactor*int64(proto.Size(response))); cost > itemAllowance {
		share := b.rendering.For(c.Owner)
		if !acquire(c, share, cost) {
			return busy()
		}
		defer share.Release(cost)
	}
	switch {
	case response.Failure != nil:
		return refuse(c, r.Failure(response))
	case r.Lease.GetListTables():
		response = ownTables(c, response.Tables)
	}
	arnPrefix := ""
	if len(response.Tables) > 0 {
		arnPrefix = c.ARN("table", "")
	}
	return keep(c, r.AppendResponse(c.Out[:0], response, arnPrefix))
}

// busy returns the error for a request that gets no memory from the lease store's budgets.
func busy() *kinesis.Error {
	e := kinesis.ServiceUnavailable()
	e.Message = "Too many bytes of requests to the lease store are in flight. An operator can add a gateway."
	return e
}

// ownTables returns the tables that the caller may list. It hides the tables in which gateways keep their own state.
func ownTables(c *operation.Call, all []*pb.Table) *pb.LeaseResponse {
	own := &pb.LeaseResponse{}
	for _, t := range all {
		if !strings.HasPrefix(t.Name, ownstore.Prefix) && c.MayOnApplication(c.Op, t.Name) {
			own.Tables = append(own.Tables, t)
		}
	}
	return own
}

// refuse writes the body of an error, because a kinesis.Error can't carry items or reasons.
func refuse(c *operation.Call, f *pb.LeaseFailure) *kinesis.Error {
	if busy := keep(c, dynamodb.AppendFailure(c.Out[:0], f)); busy != nil {
		return busy
	}
	return &kinesis.Error{Status: http.StatusBadRequest, Code: f.Code}
}

// keep makes body the call's answer. It does not wait for memory, because slow readers would then stop all rendering.
func keep(c *operation.Call, body []byte) *kinesis.Error {
	if c.Request.Reserve(canceled, len(body)) != nil {
		return transport.Busy()
	}
	c.Out = append(c.Out[:0], body...)
	return nil
}

// canceled returns a context that has ended, so that Reserve fails instead of waiting.
func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func reply(c *operation.Call, failure *kinesis.Error) transport.Reply {
	if failure == nil {
		return transport.Reply{Status: http.StatusOK, ContentType: transport.DynamoDBType, Body: c.Out}.WithChecksum()
	}
	if len(c.Out) == 0 {
		code := failure.Code
		if code == kinesis.CodeInternalFailure {
			code = "InternalServerError"
		}
		c.Out = dynamodb.AppendFailure(c.Out, &pb.LeaseFailure{Code: code, Message: failure.Message})
	}
	return transport.Reply{Status: failure.Status, ContentType: transport.DynamoDBType, Body: c.Out}.WithChecksum()
}
