package gateway

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

// newTenantEnv returns an env that signs as ADMIN, and a function that replaces the quotas of tenant a.
func newTenantEnv(t *testing.T, quotas string, change ...func(*Config, *fakeBroker)) (*env, func(quotas string)) {
	var current atomic.Pointer[credentials.Set]
	reload := func(quotas string) {
		set, err := credentials.Parse(fmt.Appendf(nil, `
tenants: [{name: a, streams: [a-*], quotas: {%s}}]
keys:
  - {access-key: ADMIN, secret-key: s}
  - {access-key: A, secret-key: s, tenant: a, actions: ["*"]}
  - {access-key: WIDE, secret-key: s, tenant: a, streams: ["*"]}`, quotas))
		must(t, err)
		current.Store(set)
	}
	reload(quotas)
	e := newEnv(t, append(change, func(c *Config, _ *fakeBroker) { c.Credentials = current.Load })...)
	return e.as("ADMIN"), reload
}

func TestKeysOfATenantShareItsRequestRate(t *testing.T) {
	e, reload := newTenantEnv(t, "requests-per-second: 2")
	e.create("a-1", 1)
	in := m{"StreamName": "a-1"}
	e.as("A").ok("ListShards", in)
	e.as("WIDE").ok("ListShards", in)
	reload("requests-per-second: 2")
	const text = "Rate exceeded for tenant a: its quota requests-per-second is 2."
	e.as("A").refused("DescribeStream", in, kinesis.CodeLimitExceeded, text)
	e.as("A").refused("PutRecord", in, kinesis.CodeProvisionedThroughputExceeded, text)
	e.ok("ListShards", in)
	e.as("A").ok("DeleteStream", in)
	e.clock.advance(time.Second)
	e.as("A").create("a-2", 1)
}

func TestTenantCannotChangeTheAccount(t *testing.T) {
	e, _ := newTenantEnv(t, "")
	e.as("A").ok("ListStreams", m{})
	in := m{"MinimumThroughputBillingCommitment": m{"Status": "ENABLED"}}
	if a := e.as("A").call("UpdateAccountSettings", in); a.body["__type"] != kinesis.CodeAccessDenied {
		t.Errorf("%d %s", a.status, a.raw)
	}
}

func TestTenantCannotLockOutTheOperator(t *testing.T) {
	e, _ := newTenantEnv(t, "")
	e.broker.editStream(e.create("a-1", 1), func(s *pb.Stream) {
		s.Policy = `{"Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}}`
	})
	denied := func(key, op string) bool {
		return e.as(key).call(op, m{"ResourceARN": "arn:aws:kinesis:eu-west-1:123456789012:stream/a-1"}).body["__type"] == kinesis.CodeAccessDenied
	}
	eventually(t, "the policy applies", func() bool { return denied("ADMIN", "ListTagsForResource") })
	if !denied("A", "DeleteResourcePolicy") || denied("ADMIN", "DeleteResourcePolicy") {
		t.Error("exactly the key without lists must be able to delete the policy")
	}
}

func TestTenantByteRates(t *testing.T) {
	e, _ := newTenantEnv(t, "write-bytes-per-second: 10, read-bytes-per-second: 10", quickly)
	id, a, large := e.create("a-1", 1), e.as("A"), strings.Repeat("x", 29)
	a.put("a-1", "k", large)
	e.clock.advance(2 * time.Second)
	a.refused("PutRecords", m{"StreamName": "a-1", "Records": []m{{"PartitionKey": "k", "Data": []byte("refused")}}},
		kinesis.CodeProvisionedThroughputExceeded, "Rate exceeded for tenant a: its quota write-bytes-per-second is 10.")
	e.clock.advance(time.Second)
	a.put("a-1", "k", "the second")

	out := a.read(a.iterator("a-1", shard0, "TRIM_HORIZON", nil), nil)
	if got := dataOf(t, out); got != large {
		t.Fatalf("read %q, want only the first record", got)
	}
	a.refused("GetRecords", m{"ShardIterator": out["NextShardIterator"]},
		kinesis.CodeProvisionedThroughputExceeded, "Rate exceeded for tenant a: its quota read-bytes-per-second is 10.")
	s := a.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
	defer s.stop()
	for _, want := range []string{large, "the second"} {
		for range 3 {
			if event := s.event(); len(event["Records"].([]any)) > 0 {
				t.Fatalf("an event above the rate: %v", event)
			}
		}
		e.clock.advance(3 * time.Second)
		if got, _ := s.records(1); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}

func TestTenantStorageQuotas(t *testing.T) {
	registry := prometheus.NewRegistry()
	e, _ := newTenantEnv(t, "stored-bytes: 100, retention-hours: 48", func(c *Config, _ *fakeBroker) {
		c.Registerer, c.QuotaInterval = registry, time.Millisecond
	})
	await := func(name string, want float64) {
		eventually(t, fmt.Sprint(name, " is ", want), func() bool {
			return shown(t, registry, "shardstream_gateway_quota_")[name+"{stored-bytes,a}"] == want
		})
	}
	for _, name := range []string{"a-1", "a-2", "b"} {
		e.create(name, 1)
	}
	e.put("a-1", "k", "x")
	await("used", 100)
	e.put("b", "k", "x")
	e.refused("PutRecord", m{"StreamName": "a-2", "PartitionKey": "k", "Data": []byte("x")}, kinesis.CodeProvisionedThroughputExceeded,
		"Quota exceeded for tenant a: its quota stored-bytes is 100, and this request needs a total of 102.")
	await("refusals_total", 2)
	await("limit", 100)
	e.refused("IncreaseStreamRetentionPeriod", m{"StreamName": "a-1", "RetentionPeriodHours": 49}, kinesis.CodeLimitExceeded,
		"Quota exceeded for tenant a: its quota retention-hours is 48, and this request needs a total of 49.")
	e.as("A").ok("DeleteStream", m{"StreamName": "a-1"})
	await("used", 0)
	e.as("A").put("a-2", "k", "x")
}

func TestTenantGetsNoShardsThatDoNotCount(t *testing.T) {
	e, _ := newTenantEnv(t, "shards: 5")
	e.create("b", 1)
	if a := e.as("A").call("ListShards", m{"StreamName": "b"}); a.body["__type"] != kinesis.CodeAccessDenied {
		t.Errorf("a key without a list of streams reaches another stream: %s", a.raw)
	}
	const text = "Stream b does not belong to tenant a, which may create, reshard and add queues to only its own streams."
	e.as("WIDE").refused("CreateStream", m{"StreamName": "b"}, kinesis.CodeAccessDenied, text)
	e.as("WIDE").refused("UpdateShardCount", m{"StreamName": "b", "TargetShardCount": 2, "ScalingType": "UNIFORM_SCALING"}, kinesis.CodeAccessDenied, text)
	e.as("WIDE").refused("CreateQueue", queueOn("b"), kinesis.CodeAccessDenied, text)
	// The fake broker refuses SetQuotas.
	if a := e.as("A").call("CreateStream", m{"StreamName": "a-1"}); a.status == 200 {
		t.Errorf("CreateStream before the metadata has the quota: %d %s", a.status, a.raw)
	}
}

func TestOpenConsoleThrottlesNoClient(t *testing.T) {
	e, _ := newTenantEnv(t, "requests-per-second: 2, read-bytes-per-second: 10")
	e.create("a-1", 1)
	e.put("a-1", "k", "more than the rate allows")
	a := e.as("A")
	a.expectStatus(200, "POST streams/a-1/tail", "{}")
	a.expectStatus(400, "POST streams/a-1/tail", "{}")
	for range 9 {
		a.expectStatus(200, "GET streams", "")
		a.expectStatus(200, "POST kinesis/ListShards", `{"StreamName":"a-1"}`)
	}
	a.expectStatus(400, "GET streams", "")
	a.read(e.iterator("a-1", shard0, "TRIM_HORIZON", nil), nil)
	a.put("a-1", "k", "x")
	e.clock.advance(100 * time.Millisecond) // enough for a poll, but not for a put
	a.expectStatus(400, "POST kinesis/PutRecord", `{"StreamName":"a-1","PartitionKey":"k","Data":""}`)
}
