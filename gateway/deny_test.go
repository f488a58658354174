package gateway

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

// denyEnv has the stream "orders" with a consumer, a queue and a channel, and the keys ADMIN and DAN.
type denyEnv struct {
	*env
	keys   atomic.Pointer[credentials.Set]
	id     uint64
	ledger string
}

func newDenyEnv(t *testing.T, change ...func(*Config, *fakeBroker)) *denyEnv {
	d := &denyEnv{}
	d.keys.Store(new(credentials.Set))
	d.env = newEnv(t, append(change, func(c *Config, _ *fakeBroker) { c.Credentials = d.keys.Load })...).as("ADMIN")
	d.giveDan("")
	d.id = d.create("orders", 1)
	d.ledger = d.createQueue("orders")
	d.broker.editStream(d.id, func(s *pb.Stream) {
		s.Consumers = []*pb.Consumer{{Name: "one", CreatedMs: 1795507200_000, Status: pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE}}
		s.Channels = []*pb.Channel{{Id: "c", Name: "c", Settings: &pb.ChannelSettings{}}}
	})
	return d
}

func (d *denyEnv) giveDan(lists string) {
	set, err := credentials.Parse([]byte("keys: [{access-key: ADMIN, secret-key: s}, {access-key: DAN, secret-key: s, " + lists + "}]"))
	must(d.t, err)
	d.keys.Store(set)
}

func statement(effect, user, rest string) string {
	return fmt.Sprintf(`{"Effect":%q,"Principal":{"AWS":"arn:aws:iam::123456789012:user/%s"},%s}`, effect, user, rest)
}

func on(action, resource string) string {
	return fmt.Sprintf(`"Action":"kinesis:%s","Resource":%q`, action, resource)
}

// setPolicy sets the policy of "orders", of its consumer "one", or of a queue's ledger.
func (d *denyEnv) setPolicy(name string, statements ...string) {
	text := ""
	if len(statements) > 0 {
		text = `{"Statement":[` + strings.Join(statements, ",") + `]}`
	}
	if name == "one" {
		d.broker.editStream(d.id, func(s *pb.Stream) { s.Consumers[0].Policy = text })
	} else {
		d.broker.editStream(d.broker.streamID(name), func(s *pb.Stream) { s.Policy = text })
	}
}

// denies reports whether DAN may not make a call. The input is invalid, so an allowed call does nothing.
func (d *denyEnv) denies(op kinesis.Op, in m) bool {
	d.t.Helper()
	a := d.as("DAN").call(string(op), in)
	if a.status == 200 {
		d.t.Fatalf("%s has run", op)
	}
	return a.body["__type"] == kinesis.CodeAccessDenied
}

func TestDenyCoversEveryWayToTheRecords(t *testing.T) {
	d := newDenyEnv(t)
	queue := m{"QueueARN": arnPrefix + d.ledger, "Limit": 0}
	ways := []struct {
		name string
		op   kinesis.Op
		in   m
	}{
		{"get", kinesis.GetRecords, m{"ShardIterator": d.as("DAN").iterator("orders", shard0, "TRIM_HORIZON", nil), "Limit": 0}},
		{"subscribe", kinesis.SubscribeToShard, m{"ConsumerARN": consumerOne}},
		{"receive", kinesis.ReceiveQueueRecords, queue},
		{"dead", kinesis.ReceiveDeadLetterQueueRecords, queue},
		{"create", kinesis.CreateChannel, m{"StreamConfigurationList": []m{{"StreamARN": ordersARN}}}},
		{"update", kinesis.UpdateChannel, m{"ChannelARN": arnPrefix + "channel/c"}},
	}
	const all = "get subscribe receive dead create update"
	for deny, want := range map[string]string{
		on("*", ordersARN):                                      all,
		on("GetRecords", ordersARN):                             all,
		on("GetShardIterator", "*"):                             all,
		on("SubscribeToShard", ordersARN):                       "subscribe",
		on("*", ordersARN+"/consumer/*"):                        "subscribe",
		on("Receive*", arnPrefix+"queue/*"):                     "receive dead",
		on("PutRecord*", "*"):                                   "",
		on("*", ordersARN+"2"):                                  "",
		`"NotAction":"kinesis:SubscribeToShard","Resource":"*"`: "get receive dead create update",
		`"Action":"*","NotResource":"` + consumerOne + `"`:      "get receive dead create update",
	} {
		d.setPolicy("orders", statement("Deny", "DAN", deny), statement("Deny", "EVE", on("*", "*")))
		d.setPolicy("one", statement("Allow", "DAN", on("*", "*")))
		var denied []string
		for _, w := range ways {
			if d.denies(w.op, w.in) {
				denied = append(denied, w.name)
			}
		}
		if got := strings.Join(denied, " "); got != want {
			t.Errorf("%s denies %q, want %q", deny, got, want)
		}
	}

	d.giveDan("actions: []")
	d.setPolicy("one")
	d.setPolicy("orders", statement("Allow", "DAN", on("*", "*")))
	if d.denies(ways[0].op, ways[0].in) || !d.denies(ways[1].op, ways[1].in) || !d.denies(ways[2].op, ways[2].in) {
		t.Error("a stream's Allow must cover only the stream")
	}
	d.setPolicy("orders", statement("Allow", "DAN", on("*", "*")+`,"Condition":null`))
	if !d.denies(ways[0].op, ways[0].in) {
		t.Error("a Condition without a value counts as no condition")
	}
}

func TestDenyOfAStreamThatTheGatewayDoesNotKnowYet(t *testing.T) {
	d := newDenyEnv(t)
	d.broker.mu.Lock()
	d.broker.lags = true
	_, event := d.broker.createLocked(&pb.CreateStream{Name: "undeleted", ShardCount: 1})
	event.Streams[0] = d.broker.editStreamLocked(event.Streams[0].Id, func(s *pb.Stream) {
		s.Policy = `{"Statement":` + statement("Deny", "DAN", on("*", "*")) + `}`
	})
	d.broker.publishLocked(event)
	d.broker.mu.Unlock()
	if !d.denies(kinesis.GetShardIterator, m{"StreamName": "undeleted"}) {
		t.Error("the Deny does not apply")
	}
}

func TestSubscriptionEndsWithItsRight(t *testing.T) {
	for name, revoke := range map[string]func(*denyEnv){
		"deny":    func(d *denyEnv) { d.setPolicy("orders", statement("Deny", "DAN", on("GetRecords", ordersARN))) },
		"streams": func(d *denyEnv) { d.giveDan("streams: []") },
		"expired": func(d *denyEnv) { d.giveDan("expires: 2020-01-01T00:00:00Z") },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDenyEnv(t)
			d.put("orders", "k", "before")
			s := d.as("DAN").subscribe(consumerOne, shard0, "TRIM_HORIZON", nil)
			s.delivers("before")
			revoke(d)
			d.put("orders", "k", "after")
			s.endsWithoutRecords(t)
		})
	}
}

func TestOnlyOwnActionsLetAKeyChangeAPolicy(t *testing.T) {
	d := newDenyEnv(t)
	const foreign = `user: "arn:aws:iam::222222222222:user/DAN"`
	for _, c := range []struct {
		lists, allow string
		want         bool
	}{
		{"actions: [Put*, Delete*]", "", false},
		{"actions: [PutResourcePolicy, DeleteResourcePolicy]", "", true},
		{"actions: ['*'], streams: [orders]", "", true},
		{"streams: [orders]", "", true},
		{"actions: [GetRecords]", `"Action":"*"`, false},
		{"actions: []", `"Action":["kinesis:PutResourcePolicy","kinesis:DeleteResourcePolicy"]`, false},
		{"streams: [other]", `"Action":["kinesis:Put*","kinesis:Delete*"]`, false},
		{foreign, `"Action":["kinesis:Put*","kinesis:Delete*"]`, false},
		{foreign, `"NotAction":"kinesis:GetRecords"`, false},
		{foreign, `"Action":"kinesis:*"`, true},
	} {
		d.giveDan(c.lists)
		for name, arn := range map[string]string{"orders": ordersARN, "one": consumerOne, d.ledger: arnPrefix + d.ledger} {
			if d.setPolicy(name); c.allow != "" {
				d.setPolicy(name, `{"Effect":"Allow","Principal":"*","Resource":"*",`+c.allow+`}`)
			}
			for _, op := range []kinesis.Op{kinesis.PutResourcePolicy, kinesis.DeleteResourcePolicy} {
				if d.denies(op, m{"ResourceARN": arn, "StreamId": "?"}) == c.want {
					t.Errorf("%s, policy %s: %s of %s: want allowed %v", c.lists, c.allow, op, name, c.want)
				}
			}
		}
	}
	d.giveDan("actions: [Put*]")
	if a := d.as("DAN").call("PutResourcePolicy", m{"ResourceARN": ordersARN}); !strings.Contains(string(a.raw), "must name PutResourcePolicy in full") {
		t.Errorf("the error names no cure: %s", a.raw)
	}
}

func TestDeletionEndsNoDeny(t *testing.T) {
	d := newDenyEnv(t)
	const deletes, recreates = "Delete*, Deregister*", "Delete*, Deregister*, Create*, Register*"
	deleteStream := m{"StreamName": "orders", "StreamId": "?"}
	for _, c := range []struct {
		actions, denied string
		want            bool
	}{
		{deletes + ", Get*", "DAN", false},
		{deletes + ", DeleteResourcePolicy", "DAN", true},
		{"'*'", "DAN", true},
		{deletes, "EVE", true},
		{recreates, "EVE", false},
		{recreates + ", Get*", "EVE", true},
	} {
		d.giveDan("actions: [" + c.actions + "]")
		for _, r := range []struct {
			holder string
			op     kinesis.Op
			in     m
		}{
			{"orders", kinesis.DeleteStream, deleteStream},
			{"one", kinesis.DeleteStream, deleteStream},
			{d.ledger, kinesis.DeleteStream, deleteStream},
			{"one", kinesis.DeregisterStreamConsumer, m{"ConsumerARN": consumerOne, "StreamId": "?"}},
			{d.ledger, kinesis.DeleteQueue, m{"QueueARN": "arn:?:kinesis:eu-west-1:123456789012:" + d.ledger}},
		} {
			d.setPolicy(r.holder, statement("Deny", c.denied, on("GetRecords", "*")))
			if d.denies(r.op, r.in) == c.want {
				t.Errorf("[%s], Deny for %s in %s: %s: want allowed %v", c.actions, c.denied, r.holder, r.op, c.want)
			}
			d.setPolicy(r.holder)
		}
	}
}

func TestDeletionEndsNoDenyOfMappings(t *testing.T) {
	d := newDenyEnv(t)
	d.setPolicy("orders", statement("Deny", "EVE", `"Action":"lambda:*","Resource":"*"`))
	for actions, want := range map[string]bool{"Delete*": true, "Delete*, Create*": false, "Delete*, Create*, 'lambda:*'": true} {
		d.giveDan("actions: [" + actions + "]")
		if d.denies(kinesis.DeleteStream, m{"StreamName": "orders", "StreamId": "?"}) == want {
			t.Errorf("[%s]: want allowed %v", actions, want)
		}
	}
}

func TestActionsOfAnotherStreamChangeNoPolicy(t *testing.T) {
	d := newDenyEnv(t)
	d.setPolicy("orders", statement("Allow", "DAN", on("*", "*")))
	for streams, want := range map[string]bool{
		"{orders: [Get*], own: ['*']}": false, "{orders: [Put*], own: ['*']}": false, "{own: ['*']}": false,
		"{orders: [PutResourcePolicy]}": true, "[own]": true,
	} {
		d.giveDan("streams: " + streams)
		if d.denies(kinesis.PutResourcePolicy, m{"ResourceARN": ordersARN, "Policy": "?"}) == want {
			t.Errorf("%s: want allowed %v", streams, want)
		}
	}
}

func (s *events) endsWithoutRecords(t *testing.T) {
	t.Helper()
	for {
		f, err := s.d.Decode(s.resp.Body, nil)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil || !strings.Contains(string(f.Payload), `"Records":[]`) {
			t.Fatalf("the subscription continues: %s, %v", f.Payload, err)
		}
	}
}
