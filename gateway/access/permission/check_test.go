package permission

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/kinesis/token"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func returning(m *metadata.View) func() (*metadata.View, *kinesis.Error) {
	return func() (*metadata.View, *kinesis.Error) { return m, nil }
}

func TestCheckAllAsksForNewerMetadata(t *testing.T) {
	f := newFixture(t)
	newer := returning(viewWith(policyOf("Deny", "*", "kinesis:*")))
	for action, wantDenied := range map[kinesis.Op]bool{kinesis.PutRecord: false, kinesis.PutResourcePolicy: true, kinesis.DeleteStream: true} {
		denied := f.CheckAll(f.query("ADMIN", action, ResourceRef{}, ""), []ResourceRef{orders}, newer)
		if (denied != nil) != wantDenied {
			t.Errorf("%s with a Deny that the cache lacks: %v", action, denied)
		}
	}

	q := f.query("ADMIN", kinesis.PutRecord, ResourceRef{}, "")
	q.Metadata = &metadata.View{Cluster: q.Metadata.Cluster}
	if f.CheckAll(q, []ResourceRef{orders}, newer) == nil {
		t.Error("a put to a stream that the cache lacks ignores its policy")
	}
}

func TestCheckAllNeedsEachResource(t *testing.T) {
	f := newFixture(t)
	q := f.query("WRITER", kinesis.PutRecord, ResourceRef{}, "")
	for _, all := range [][]ResourceRef{nil, {orders, Stream("other")}} {
		if f.CheckAll(q, all, returning(q.Metadata)) == nil {
			t.Errorf("%v is allowed", all)
		}
	}
}

func TestDeletionEndsNoDeny(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct {
		name, key, policy string
		wantDenied        bool
	}{
		{"no policy", "OWNER", "", false},
		{"a Deny for the caller", "OWNER", policyOf("Deny", "OWNER", "kinesis:GetRecords"), true},
		{"a Deny for others, of an action that the caller has", "OWNER", policyOf("Deny", "WRITER", "kinesis:GetRecords"), false},
		{"a Deny for others, of an action that the caller lacks", "OWNER", policyOf("Deny", "WRITER", "kinesis:PutRecord"), true},
		{"the caller can't create the stream again", "DELETER", policyOf("Deny", "WRITER", "kinesis:PutRecord"), false},
		{"the caller may delete the policy", "ADMIN", policyOf("Deny", "ADMIN", "kinesis:GetRecords"), false},
	} {
		q := f.query(c.key, kinesis.DeleteStream, ResourceRef{}, c.policy)
		if denied := f.CheckAll(q, []ResourceRef{orders}, returning(q.Metadata)); (denied != nil) != c.wantDenied {
			t.Errorf("%s: %v", c.name, denied)
		}
	}
}

func TestMappingNeedsItsSource(t *testing.T) {
	f := newFixture(t)
	denied := f.CheckMappingAndSource(f.query("MAPPER", CreateMapping, mapping, ""), ordersIn)
	if denied == nil || !strings.Contains(denied.Message, "kinesis:GetRecords") {
		t.Errorf("a key that can't read the stream gets %v", denied)
	}
	if denied := f.CheckMappingAndSource(f.query("ADMIN", CreateMapping, mapping, ""), ordersIn); denied != nil {
		t.Error(denied)
	}
}

func TestDenialRevealsNoMapping(t *testing.T) {
	f := newFixture(t)
	hidden, deny := new(kinesis.Error), policyOf("Deny", "*", "*")
	if got := f.CheckMapping(f.query("WRITER", GetMapping, mapping, deny), hidden); got != hidden {
		t.Errorf("a key without the action gets %v", got)
	}
	if got := f.CheckMapping(f.query("MAPPER", GetMapping, mapping, deny), hidden); got == hidden || got == nil {
		t.Errorf("a key that the policy denies gets %v", got)
	}
}

func TestInInputFindsEachName(t *testing.T) {
	m := viewWith("")
	m.Cluster = &pb.ClusterInfo{AccountId: account, TokenKey: make([]byte, 32)}
	tokens := token.NewSealer(nil, slog.New(slog.DiscardHandler))
	queueARN := address.Queue{ID: "q1", Account: account}.ARN("eu-west-1")
	for _, c := range []struct {
		op   kinesis.Op
		in   any
		want []string
	}{
		{kinesis.DeleteStream, &kinesis.DeleteStreamInput{StreamName: new("orders"), StreamARN: new(ordersARN)}, []string{ordersARN}},
		{
			kinesis.DeleteStream, &kinesis.DeleteStreamInput{StreamName: new("orders2"), StreamARN: new(ordersARN)},
			[]string{ordersARN + "2", ordersARN},
		},
		{kinesis.DeleteStream, &kinesis.DeleteStreamInput{StreamARN: new("malformed")}, []string{"*"}},
		{kinesis.GetRecords, &kinesis.GetRecordsInput{StreamARN: new(ordersARN), ShardIterator: new("forged")}, []string{ordersARN, "*"}},
		{kinesis.DeleteQueue, &kinesis.DeleteQueueInput{QueueARN: new(queueARN)}, []string{queueARN}},
		{
			kinesis.DescribeStreamConsumer, &kinesis.DescribeStreamConsumerInput{StreamARN: new(ordersARN), ConsumerName: new("one")},
			[]string{ordersARN + "/consumer/one:1"},
		},
	} {
		var got []string
		for _, r := range InInput(c.op, c.in, m, tokens) {
			got = append(got, r.arns("eu-west-1", account).ARN)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.op, got, c.want)
		}
	}
}
