package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/gateway/access/audit"
	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func (d fakeData) Lease(_ context.Context, r *pb.LeaseRequest, _ ...grpc.CallOption) (*pb.LeaseResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.leases == nil {
		d.leases = leasestore.NewStore(leasestore.DefaultLimits)
	}
	fault := d.leaseFault
	d.leaseFault = nil
	if fault.GetNoEffect() {
		return fault, nil
	}
	response, _ := d.leases.Execute(r, 0)
	switch {
	case fault == nil:
		return response, nil
	case fault.Error == 0:
		return nil, stream.Errorf(stream.Unavailable, "fake", "the connection broke")
	}
	return fault, nil
}

// lease makes a DynamoDB call, signed at the given time, and checks that the answer contains want and
// has its checksum.
func (e *env) lease(key string, at time.Time, op, body, want string) {
	e.t.Helper()
	o := *e
	o.sign = func(r *http.Request) {
		e.signWith(r, signing{access: key, secret: "s", at: at, service: "dynamodb", region: "eu-west-1"})
	}
	got := o.do(e.request("DynamoDB_20120810."+op, "application/x-amz-json-1.0", []byte(body)))
	if !strings.Contains(string(got.raw), want) {
		e.t.Errorf("%s as %s: got %s, want %s", op, key, got.raw, want)
	}
	if sum := got.header.Get("x-amz-crc32"); sum != fmt.Sprint(crc32.ChecksumIEEE(got.raw)) {
		e.t.Errorf("%s as %s: the checksum %q does not fit %s", op, key, sum, got.raw)
	}
}

func newTable(name string) string {
	return `{"TableName":"` + name + `","BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"k","KeyType":"HASH"}],
		"AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"}]}`
}

const (
	ownItem   = `"TableName":"app-1","Key":{"k":{"S":"a"}}`
	otherItem = `"TableName":"other","Key":{"k":{"S":"a"}}`
	increment = `{` + ownItem + `,"AttributeUpdates":{"n":{"Action":"ADD","Value":{"N":"1"}}}}`
)

func TestLeaseRights(t *testing.T) {
	out := &logText{}
	e := newSignedEnv(t, func(c *Config, _ *fakeBroker) { c.Audit = audit.Writer(out) })
	e.ok("ListStreams", m{}) // the signing key of one service must not serve for another
	at := e.clock.now()
	for _, c := range [][4]string{
		{"APP", "Scan", `{"TableName":"app-1"}`, "ResourceNotFound"},
		{"ADMIN", "CreateTable", newTable("other"), "ACTIVE"},
		{"APP", "CreateTable", newTable("app-1"), "ACTIVE"},
		{"APP", "ListTables", `{"Limit":5}`, `["app-1"]`},
		{"APP", "UpdateItem", increment, "{}"},
		{"APP", "DeleteItem", `{` + ownItem + `,"Expected":{"k":{"Exists":false}}}`, "ConditionalCheckFailed"},
		{"APP", "GetItem", `{` + otherItem + `}`, "perform: dynamodb:GetItem on resource: arn:aws:dynamodb:eu-west-1:123456789012:table/other"},
		{"APP", "TransactWriteItems", `{"TransactItems":[{"Delete":{` + ownItem + `}},{"Delete":{` + otherItem + `}}]}`, "AccessDenied"},
		{"ORDERS", "GetItem", `{` + ownItem + `}`, "AccessDenied"},
		{"OTHER", "GetItem", `{` + ownItem + `}`, "AccessDenied"},
		{"CREATOR", "ListTables", `{}`, "AccessDenied"},
		{"APP", "BatchGetItem", `{}`, "lease store"},
	} {
		e.lease(c[0], at, c[1], c[2], c[3])
	}
	e.clock.advance(time.Minute)
	e.lease("APP", at, "UpdateItem", increment, "already used")
	if got := e.do(e.request("DynamoDB_20120810.ListTables", "", []byte("{}"))).raw; !strings.Contains(string(got), "correct service: 'dynamodb'") {
		t.Errorf("with a signature for Kinesis: %s", got)
	}

	e.g.service.Audit.Close(time.Minute)
	got := ""
	for text := range strings.Lines(out.String()) {
		if l := (audit.Line{}); json.Unmarshal([]byte(text), &l) == nil && l.Key == "APP" {
			got += fmt.Sprintln(l.Event, l.Operation, l.Resource, l.Outcome)
		}
	}
	const want = `key-used dynamodb:Scan table/app-1 ResourceNotFoundException
refused dynamodb:Scan table/app-1 ResourceNotFoundException
change dynamodb:CreateTable table/app-1 ok
control dynamodb:ListTables  ok
refused dynamodb:GetItem table/other AccessDeniedException
refused dynamodb:TransactWriteItems table/app-1 table/other AccessDeniedException
refused dynamodb:none  UnknownOperationException
unauthenticated dynamodb:UpdateItem  Replayed
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestLeaseRightsCoverARNsAndBatches(t *testing.T) {
	e := newSignedEnv(t)
	const arn, put = "arn:aws:dynamodb:eu-west-1:123456789012:table/", `":[{"PutRequest":{"Item":{"k":{"S":"a"}}}}]`
	for _, c := range [][4]string{
		{"ADMIN", "CreateTable", newTable(arn + "other"), `"TableArn":"` + arn + `other"`},
		{"APP", "CreateTable", newTable(arn + "app-1"), "ACTIVE"},
		{"APP", "Scan", `{"TableName":"` + arn + `other"}`, "dynamodb:Scan on resource: " + arn + "other"},
		{"ADMIN", "DeleteTable", `{"TableName":"arn:aws:dynamodb:eu-west-1:210987654321:table/app-1"}`, "AccessDenied"},
		{"APP", "BatchWriteItem", `{"RequestItems":{"app-1` + put + `,"` + arn + "other" + put + `}}`, "dynamodb:BatchWriteItem on resource: " + arn + "other"},
		{"APP", "Scan", `{"TableName":"app-1"}`, `"Count":0`},
		{"APP", "BatchWriteItem", `{"RequestItems":{"` + arn + "app-1" + put + `}}`, "UnprocessedItems"},
		{"APP", "Scan", `{"TableName":"` + arn + `app-1"}`, `"Count":1`},
		{"UNKNOWN", "ListTables", `{}`, "UnrecognizedClient"},
	} {
		e.lease(c[0], e.clock.now(), c[1], c[2], c[3])
	}
}

func TestTableARNHasItsRegionsPartition(t *testing.T) {
	e := newEnv(t)
	e.sign = func(r *http.Request) {
		e.signWith(r, signing{access: "A", secret: "s", at: e.clock.now(), service: "dynamodb", region: "cn-north-1"})
	}
	got := e.do(e.request("DynamoDB_20120810.CreateTable", "application/x-amz-json-1.0", []byte(newTable("app-1")))).raw
	if !strings.Contains(string(got), `"TableArn":"arn:aws-cn:dynamodb:cn-north-1:`) {
		t.Errorf("got %s", got)
	}
}

func TestLeaseWriteTakesEffectOnce(t *testing.T) {
	e := newEnv(t)
	e.lease("", e.clock.now(), "CreateTable", newTable("app-1"), "ACTIVE")
	deposed := pb.ErrorKind(stream.NotLeader)
	for i, c := range []struct {
		fault *pb.LeaseResponse
		want  string
	}{
		{&pb.LeaseResponse{Error: deposed, NoEffect: true}, "{}"},
		{&pb.LeaseResponse{Error: deposed}, "InternalServerError"},
		{&pb.LeaseResponse{}, "InternalServerError"},
	} {
		for _, call := range [][3]string{{"UpdateItem", increment, c.want}, {"GetItem", `{` + ownItem + `}`, fmt.Sprintf(`{"N":"%d"}`, i+1)}} {
			e.broker.mu.Lock()
			e.broker.leaseFault = c.fault
			e.broker.mu.Unlock()
			e.lease("", e.clock.now(), call[0], call[1], call[2])
		}
	}
}

// duringLease runs a function while a lease call holds its memory.
type duringLease struct {
	pb.DataClient
	run func()
}

func (d duringLease) Lease(ctx context.Context, r *pb.LeaseRequest, _ ...grpc.CallOption) (*pb.LeaseResponse, error) {
	if r.GetSearch() != nil {
		d.run()
	}
	return d.DataClient.Lease(ctx, r)
}

func TestLeaseBudgetCountsEachUseOfAValue(t *testing.T) {
	body := `{"TableName":"app-1","FilterExpression":"a IN (:v` + strings.Repeat(",:v", 99) + `)",
		"ExpressionAttributeValues":{":v":{"S":"` + strings.Repeat("x", 20_000) + `"}}}`
	wants := make(chan string, 4)
	for _, want := range []string{"Count", "Count", "Count", "Too many bytes"} {
		wants <- want
	}
	var e *env
	scan := func() {
		if len(wants) > 0 {
			e.lease("", e.clock.now(), "Scan", body, <-wants)
		}
	}
	e = newEnv(t, func(c *Config, _ *fakeBroker) {
		dial := c.Data
		c.Data = func(node, address string) (pb.DataClient, error) {
			data, err := dial(node, address)
			return duringLease{data, scan}, err
		}
	})
	e.lease("", e.clock.now(), "CreateTable", newTable("app-1"), "ACTIVE")
	scan()
}
