package permission

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	account   = "123456789012"
	ordersARN = "arn:aws:kinesis:eu-west-1:" + account + ":stream/orders"

	credentialsFile = `
tenants:
  - {name: shop, streams: [shop-*], quotas: {shards: 10}}
keys:
  - {access-key: ADMIN, secret-key: s}
  - {access-key: WRITER, secret-key: s, actions: [PutRecord], streams: [orders]}
  - {access-key: OWNER, secret-key: s, actions: [DeleteStream, CreateStream, GetRecords], streams: [orders]}
  - {access-key: DELETER, secret-key: s, actions: [DeleteStream], streams: [orders]}
  - {access-key: MAPPER, secret-key: s, actions: ["lambda:*"], streams: [orders]}
  - {access-key: PARTNER, secret-key: s, user: "arn:aws:iam::999999999999:user/partner"}
  - {access-key: SHOP, secret-key: s, tenant: shop}
`
)

var (
	orders    = Stream("orders")
	ordersIn  = address.Stream{Name: "orders", Account: account}
	consumer  = ResourceRef{Stream: ordersIn, Consumer: &pb.ConsumerRef{Name: "one", CreatedS: 1}}
	queue     = ResourceRef{Stream: ordersIn, Queue: "q1"}
	mapping   = Mapping("orders", "", "m1")
	overHTTPS = Conditions{Region: "eu-west-1", TLS: true, Source: netip.MustParseAddr("192.0.2.1"), Now: time.Unix(1_800_000_000, 0)}
)

// fixture has the keys of credentialsFile.
type fixture struct {
	*Authorizer
	keys *credentials.Set
}

func newFixture(t *testing.T) fixture {
	keys, err := credentials.Parse([]byte(credentialsFile))
	if err != nil {
		t.Fatal(err)
	}
	return fixture{New(func() *credentials.Set { return keys }, slog.New(slog.DiscardHandler)), keys}
}

// query returns a query about a cluster whose stream orders has the given policy.
func (f fixture) query(key string, action kinesis.Op, r ResourceRef, policy string) Query {
	return Query{Caller: f.keys.Find([]byte(key)), Action: action, Resource: r, Conditions: overHTTPS, Metadata: viewWith(policy)}
}

// viewWith returns metadata with the stream orders, its consumer and its queue.
func viewWith(policy string) *metadata.View {
	streams := []*pb.Stream{
		{Id: 1, Name: "orders", Policy: policy, Consumers: []*pb.Consumer{{Name: "one", CreatedMs: 1000}}},
		{Id: 2, Name: metadata.LedgerName("q1"), Queue: &pb.Queue{StreamId: 1}},
	}
	return new(metadata.View).Apply([]*pb.MetadataEvent{{Cluster: &pb.ClusterInfo{AccountId: account}, Streams: streams}})
}

// policyOf returns a policy for orders with one statement. more has further fields of the statement.
func policyOf(effect, principal, action string, more ...string) string {
	if principal != "*" && !strings.HasPrefix(principal, "arn:") {
		principal = "arn:aws:iam::" + account + ":user/" + principal
	}
	fields := append([]string{fmt.Sprintf(`"Effect":%q,"Principal":{"AWS":%q},"Action":%q,"Resource":%q`, effect, principal, action, ordersARN)}, more...)
	return `{"Statement":[{` + strings.Join(fields, ",") + `}]}`
}

func TestDecide(t *testing.T) {
	const partner = "arn:aws:iam::999999999999:user/partner"
	denyAll := policyOf("Deny", "*", "kinesis:*")
	denyReads := policyOf("Deny", "*", "kinesis:GetRecords")
	f := newFixture(t)
	for _, c := range []struct {
		name     string
		key      string
		action   kinesis.Op
		resource ResourceRef
		policy   string
		want     reason
	}{
		{"authentication is off", "", kinesis.DeleteStream, orders, denyAll, open},
		{"a key without lists", "ADMIN", kinesis.DeleteStream, orders, "", listed},
		{"an unknown action", "ADMIN", "Unknown", orders, "", unknownAction},
		{"the lists have both", "WRITER", kinesis.PutRecord, orders, "", listed},
		{"the lists lack the action", "WRITER", kinesis.GetRecords, orders, "", notListed},
		{"the lists lack the stream", "WRITER", kinesis.PutRecord, Stream("other"), "", notListed},
		{"no resource needs all", "WRITER", kinesis.PutRecord, ResourceRef{}, "", notListed},
		{"a policy adds to the lists", "WRITER", kinesis.GetRecords, orders, policyOf("Allow", "WRITER", "kinesis:GetRecords"), policyAllows},
		{"a policy adds no change of itself", "WRITER", kinesis.PutResourcePolicy, orders, policyOf("Allow", "WRITER", "kinesis:*"), notListed},
		{"a Deny wins", "ADMIN", kinesis.GetRecords, orders, denyReads, policyDenies},
		{"nobody locks the operator out", "ADMIN", kinesis.DeleteResourcePolicy, orders, denyAll, listed},
		{"an unreadable policy denies", "ADMIN", kinesis.PutRecord, orders, "{", policyDenies},
		{"an unreadable policy can be replaced", "ADMIN", kinesis.PutResourcePolicy, orders, "{", listed},
		{"a Deny of reads covers a consumer", "ADMIN", kinesis.SubscribeToShard, consumer, denyReads, policyDenies},
		{"a Deny of reads covers a queue", "ADMIN", kinesis.ReceiveQueueRecords, queue, denyReads, policyDenies},
		{"an Allow covers no queue", "WRITER", kinesis.ReceiveQueueRecords, queue, policyOf("Allow", "WRITER", "kinesis:*"), notListed},
		{"another account needs a policy", "PARTNER", kinesis.GetRecords, orders, "", notShared},
		{"another account with a policy", "PARTNER", kinesis.GetRecords, orders, policyOf("Allow", partner, "kinesis:GetRecords"), shared},
		{"another account has no mappings", "PARTNER", GetMapping, mapping, "", otherAccount},
		{"a list of streams covers a mapping", "MAPPER", GetMapping, mapping, "", listed},
		{"the operator", "ADMIN", Operate, ResourceRef{}, "", listed},
		{"a tenant is no operator", "SHOP", Operate, ResourceRef{}, "", restricted},
		{"a tenant adds shards to its stream", "SHOP", AddShards, Stream("shop-1"), "", listed},
		{"a tenant adds none elsewhere", "SHOP", AddShards, orders, "", otherTenant},
		{"everybody may identify itself", "WRITER", Identify, ResourceRef{}, "", open},
	} {
		if got := f.Decide(f.query(c.key, c.action, c.resource, c.policy)); got.reason != c.want {
			t.Errorf("%s: reason %d, want %d", c.name, got.reason, c.want)
		}
	}
}

func TestConditionsReachThePolicy(t *testing.T) {
	f := newFixture(t)
	for condition, change := range map[string]func(*Conditions){
		`{"Bool":{"aws:SecureTransport":"false"}}`:                       func(c *Conditions) { c.TLS = false },
		`{"IpAddress":{"aws:SourceIp":"198.51.100.0/24"}}`:               func(c *Conditions) { c.Source = netip.MustParseAddr("198.51.100.7") },
		`{"DateGreaterThan":{"aws:CurrentTime":"2030-01-01T00:00:00Z"}}`: func(c *Conditions) { c.Now = c.Now.AddDate(10, 0, 0) },
	} {
		q := f.query("ADMIN", kinesis.PutRecord, orders, policyOf("Deny", "*", "kinesis:PutRecord", `"Condition":`+condition))
		if !f.Decide(q).Allows() {
			t.Errorf("%s denies a call for which it does not hold", condition)
		}
		change(&q.Conditions)
		if f.Decide(q).Allows() {
			t.Errorf("%s allows a call for which it holds", condition)
		}
	}
}

func TestAllowedPutBuildsNoReason(t *testing.T) {
	f := newFixture(t)
	for key, most := range map[string]float64{"ADMIN": 0, "WRITER": 6} {
		q := f.query(key, kinesis.PutRecord, orders, "")
		if n := testing.AllocsPerRun(100, func() {
			if denied := f.Check(q); denied != nil {
				t.Fatal(denied)
			}
		}); n > most {
			t.Errorf("%s: %v allocations, want at most %v", key, n, most)
		}
	}
}
