package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"shardstream/gateway/access/kms"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// testProvider is a key service that wraps data keys without encrypting them.
// Tests make it fail with set.
type testProvider struct {
	version atomic.Uint64
	made    atomic.Int64

	mu      sync.Mutex
	refuses error
}

func (p *testProvider) set(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refuses = err
	p.version.Add(1)
}

func (p *testProvider) get() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.refuses
}

func (p *testProvider) GenerateDataKey(_ context.Context, keyID string, c kms.Context) (plain, wrapped []byte, err error) {
	if err := p.get(); err != nil {
		return nil, nil, err
	}
	plain = bytes.Repeat([]byte{byte(p.made.Add(1))}, kms.KeySize)
	return plain, fmt.Appendf(bytes.Clone(plain), "%v", c.Map()), nil
}

func (p *testProvider) Unwrap(_ context.Context, keyID string, wrapped []byte, c kms.Context) ([]byte, error) {
	if err := p.get(); err != nil {
		return nil, err
	}
	if string(wrapped[kms.KeySize:]) != fmt.Sprint(c.Map()) {
		return nil, stream.Errorf(stream.Corrupt, "test", "wrapped for %s, not for %v", wrapped[kms.KeySize:], c)
	}
	return bytes.Clone(wrapped[:kms.KeySize]), nil
}

func (p *testProvider) Version() uint64 { return p.version.Load() }

func withProvider(p kms.Provider) func(*Config, *fakeBroker) {
	return func(c *Config, _ *fakeBroker) { c.KeyProvider = p }
}

func (e *env) encrypt(name, keyID string) {
	e.t.Helper()
	if a := e.call("StartStreamEncryption", m{"StreamName": name, "EncryptionType": "KMS", "KeyId": keyID}); a.status != 200 || len(a.raw) > 0 {
		e.t.Fatalf("%d %s", a.status, a.raw)
	}
}

// typesOf returns the EncryptionType of each record of an answer, "-" for none.
func typesOf(out map[string]any) string {
	var all []string
	for _, r := range out["Records"].([]any) {
		t, there := toMap(r)["EncryptionType"]
		if !there {
			t = "-"
		}
		all = append(all, t.(string))
	}
	return strings.Join(all, " ")
}

// TestEachRecordKeepsItsType starts encryption, changes the key, stops and starts again. Each record
// keeps its own EncryptionType, even within one answer.
func TestEachRecordKeepsItsType(t *testing.T) {
	e := newEnv(t, withProvider(&testProvider{}))
	id := e.create("s", 1)
	describe := func(encryptionType string, keyID any) {
		t.Helper()
		for _, d := range []any{
			e.ok("DescribeStream", m{"StreamName": "s"})["StreamDescription"],
			e.ok("DescribeStreamSummary", m{"StreamName": "s"})["StreamDescriptionSummary"],
		} {
			if d := d.(m); d["EncryptionType"] != encryptionType || d["KeyId"] != keyID {
				t.Errorf("%v", d)
			}
		}
	}
	put := func(n int, encryptionType any) {
		t.Helper()
		for i, call := range []func(string, m) answer{func(op string, in m) answer { return e.call(op, in) }, e.callCBOR} {
			one := call("PutRecord", m{"StreamName": "s", "PartitionKey": "partition-key", "Data": fmt.Appendf(nil, "secret-%d-%d", n, i)})
			two := call("PutRecords", m{"StreamName": "s", "Records": []m{
				{"PartitionKey": "partition-key", "Data": fmt.Appendf(nil, "secret-%d-%d-a", n, i)},
				{"PartitionKey": "partition-key", "Data": fmt.Appendf(nil, "secret-%d-%d-b", n, i), "ExplicitHashKey": "7"},
			}})
			for _, a := range []answer{one, two} {
				if got, there := a.body["EncryptionType"]; a.status != 200 || there != (encryptionType != nil) || got != encryptionType {
					t.Errorf("put %d: %d %s", n, a.status, a.raw)
				}
			}
		}
	}
	describe("NONE", nil)
	put(0, nil)
	e.encrypt("s", "alias/aws/kinesis")
	describe("KMS", "alias/aws/kinesis")
	put(1, "KMS")
	e.encrypt("s", "arn:aws:kms:us-east-1:123456789012:key/k")
	describe("KMS", "arn:aws:kms:us-east-1:123456789012:key/k")
	put(2, "KMS")
	e.ok("StopStreamEncryption", m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": "not looked at"})
	describe("NONE", nil)
	put(3, nil)
	e.ok("StopStreamEncryption", m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": "k"}) // changes nothing
	e.encrypt("s", "k")
	put(4, "KMS")

	// Encrypted batches must hide data and partition keys from the broker.
	log := e.broker.logs[stream.ShardID{Stream: stream.StreamID(id)}].batches
	keys := ""
	for _, b := range log {
		keys += fmt.Sprint(b.DataKey())
		if hidden := !bytes.Contains(b, []byte("secret-")) && !bytes.Contains(b, []byte("partition-key")); hidden != b.Encrypted() {
			t.Errorf("encrypted %v, hidden %v: %q", b.Encrypted(), hidden, []byte(b))
		}
	}
	if want := "0000" + "1111" + "2222" + "0000" + "3333"; keys != want {
		t.Errorf("data keys %s, want %s", keys, want)
	}
	var data, types []string
	for n := range 5 {
		for i := range 2 {
			data = append(data, fmt.Sprintf("secret-%d-%d secret-%d-%d-a secret-%d-%d-b", n, i, n, i, n, i))
			types = append(types, []string{"- - -", "KMS KMS KMS", "KMS KMS KMS", "- - -", "KMS KMS KMS"}[n])
		}
	}
	it := e.iterator("s", "0", "TRIM_HORIZON", nil)
	out := e.read(it, nil)
	if got := dataOf(t, out); got != strings.Join(data, " ") || typesOf(out) != strings.Join(types, " ") {
		t.Errorf("got %s, %s", got, typesOf(out))
	}
	if got := typesOf(e.callCBOR("GetRecords", m{"ShardIterator": it}).body); got != strings.Join(types, " ") {
		t.Errorf("CBOR: %s", got)
	}
	// A read may begin and end within an encrypted batch.
	if got := dataOf(t, e.read(it, m{"Limit": 8})); !strings.HasSuffix(got, "secret-1-0 secret-1-0-a") {
		t.Error(got)
	}
	after := m{"StartingSequenceNumber": out["Records"].([]any)[7].(m)["SequenceNumber"]}
	if got := dataOf(t, e.read(e.iterator("s", "0", "AFTER_SEQUENCE_NUMBER", after), nil)); !strings.HasPrefix(got, "secret-1-0-b secret-1-1 ") {
		t.Error(got)
	}
}

// TestKeyServiceRefusals checks that the key service's refusals reach the client for starts, puts and
// reads. Calls succeed again when the service allows the key.
func TestKeyServiceRefusals(t *testing.T) {
	p := &testProvider{}
	e := newEnv(t, withProvider(p))
	e.create("s", 1)
	e.put("s", "k", "plain")
	e.encrypt("s", "k")
	e.put("s", "k", "hidden")
	start := m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": "k"}
	put := m{"StreamName": "s", "PartitionKey": "k", "Data": []byte("x")}
	puts := m{"StreamName": "s", "Records": []m{{"PartitionKey": "k", "Data": []byte("x")}}}
	first := e.iterator("s", "0", "TRIM_HORIZON", nil)
	second := e.read(first, m{"Limit": 1})["NextShardIterator"].(string)
	for reason, code := range map[kms.Reason]string{
		kms.AccessDenied: "KMSAccessDeniedException", kms.Disabled: "KMSDisabledException", kms.InvalidState: "KMSInvalidStateException",
		kms.NotFound: "KMSNotFoundException", kms.OptInRequired: "KMSOptInRequired", kms.Throttled: "KMSThrottlingException",
	} {
		p.set(&kms.Error{Reason: reason, Message: "k is not for you."})
		e.refused("StartStreamEncryption", start, code, "k is not for you.")
		e.refused("PutRecord", put, code, "k is not for you.")
		e.refused("PutRecords", puts, code, "k is not for you.")
		e.refused("GetRecords", m{"ShardIterator": second}, code, "k is not for you.")
		// The records before the encrypted batch are still readable.
		if got := dataOf(t, e.read(first, nil)); got != "plain" {
			t.Errorf("%s: read %s", code, got)
		}
		p.set(nil)
		if got := dataOf(t, e.read(second, nil)); got != "hidden" {
			t.Errorf("after %s: read %s", code, got)
		}
	}
	for _, away := range []error{errors.New("connection refused"), &kms.Error{Reason: kms.Unreachable, Message: "The key service can't be used at the moment."}} {
		p.set(away)
		for op, in := range map[string]m{"StartStreamEncryption": start, "PutRecord": put, "PutRecords": puts, "GetRecords": {"ShardIterator": second}} {
			e.call(op, in).mustBe(t, 503, "ServiceUnavailable", "The key service can't be used at the moment.")
		}
	}
	p.set(nil)
	e.put("s", "k", "again")
	// A corrupt wrapped key is an internal failure, not a KMS error.
	e.broker.editStream(1, func(s *pb.Stream) {
		k := s.DataKeys[0]
		s.DataKeys = []*pb.DataKey{{Id: 1, KeyId: k.KeyId, Wrapped: bytes.Repeat([]byte{9}, 40)}}
	})
	p.set(nil)
	e.call("GetRecords", m{"ShardIterator": second}).mustBe(t, 500, "InternalFailure", corruptMessage)
}

// TestStartEncryptionChecks checks that the gateway validates a request in AWS's order, before it
// calls the key service.
func TestStartEncryptionChecks(t *testing.T) {
	p := &testProvider{}
	e := newEnv(t, withProvider(p))
	id := e.create("s", 1)
	for _, op := range []string{"StartStreamEncryption", "StopStreamEncryption"} {
		e.refused(op, m{"StreamName": "s"}, "ValidationException",
			"2 validation errors detected: Value null at 'encryptionType' failed to satisfy constraint: Member must not be null; Value null at 'keyId' failed to satisfy constraint: Member must not be null")
		e.refused(op, m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": ""}, "ValidationException",
			"1 validation error detected: Value '' at 'keyId' failed to satisfy constraint: Member must have length greater than or equal to 1")
		e.refused(op, m{"StreamName": "s", "EncryptionType": "NONE", "KeyId": "k"}, iae, "EncryptionType NONE is not valid for this operation.")
		e.refused(op, m{"StreamName": "none", "EncryptionType": "NONE", "KeyId": "k"}, rnf, "Stream none under account 123456789012 not found.")
		e.refused(op, m{"StreamName": "none", "EncryptionType": "KMS", "KeyId": "k"}, rnf, "Stream none under account 123456789012 not found.")
		e.broker.editStream(id, func(s *pb.Stream) { s.Status = pb.StreamStatus_STREAM_STATUS_UPDATING })
		e.refused(op, m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": "k"}, riu,
			"Stream s under account 123456789012 not ACTIVE, instead in state UPDATING")
		e.broker.editStream(id, func(s *pb.Stream) { s.Status = pb.StreamStatus_STREAM_STATUS_ACTIVE })
	}
	if n := p.made.Load(); n != 0 {
		t.Errorf("%d data keys were made", n)
	}
	e.ok("StartStreamEncryption", m{"StreamARN": "arn:aws:kinesis:us-east-1:123456789012:stream/s", "EncryptionType": "KMS", "KeyId": "k"})
	e.ok("StopStreamEncryption", m{"StreamARN": "arn:aws:kinesis:us-east-1:123456789012:stream/s", "EncryptionType": "KMS", "KeyId": "k"})
}

// TestEncryptionWithoutAProvider checks that without a key service, the error names the flags that
// the operator must set.
func TestEncryptionWithoutAProvider(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.refused("StartStreamEncryption", m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}, "KMSNotFoundException",
		"The gateway has no key service. The operator must start all gateways with --kms-keyring or --kms-endpoint.")
}

func TestEncryptionLimit(t *testing.T) {
	e := newEnv(t, withProvider(&testProvider{}), func(c *Config, _ *fakeBroker) { c.AccountLimits = true })
	e.create("s", 1)
	for range 25 {
		e.encrypt("s", "k")
		e.clock.advance(time.Second)
	}
	e.refused("StartStreamEncryption", m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": "k"}, lee,
		"Stream s under account 123456789012 can start or stop encryption only 25 times in 24 hours.")
}

// dying wraps a Data client. Node n1 stores each Append, calls die, and loses
// the answer.
type dying struct {
	pb.DataClient
	node string
	die  func()
	seen func(node string, b stream.Batch)
}

func (d dying) Append(ctx context.Context, in *pb.AppendRequest, o ...grpc.CallOption) (*pb.AppendResponse, error) {
	d.seen(d.node, slices.Clone(in.Batches[0].Batch))
	out, err := d.DataClient.Append(ctx, in, o...)
	if d.node == "n1" {
		d.die()
		return nil, stream.Errorf(stream.Timeout, "test", "the leader died")
	}
	return out, err
}

// TestEncryptedRetry checks that after a lost answer, the gateway repeats the batch at the next
// leader, with the same ids and a new nonce. The shard stores the records once (I22).
func TestEncryptedRetry(t *testing.T) {
	var broker *fakeBroker
	var nodes []string
	var sent []stream.Batch
	e := newEnv(t, withProvider(&testProvider{}), func(c *Config, f *fakeBroker) {
		broker = f
		c.Data = func(node, address string) (pb.DataClient, error) {
			d, err := f.data(node, address)
			return dying{d, node, func() {
				broker.editShard(1, 0, func(s *pb.Shard) {
					s.Replicas = append(slices.Clone(s.Replicas), &pb.Replica{Id: 77, NodeId: "n2"})
					s.Leader = 77
				})
			}, func(node string, b stream.Batch) { nodes, sent = append(nodes, node), append(sent, b) }}, err
		}
	})
	e.create("s", 1)
	e.broker.addNode("n2")
	e.encrypt("s", "k")
	records := []m{{"PartitionKey": "a", "Data": []byte("1")}, {"PartitionKey": "b", "Data": []byte("2")}}
	out := e.ok("PutRecords", m{"StreamName": "s", "Records": records})
	if fmt.Sprint(out["FailedRecordCount"]) != "0" || out["EncryptionType"] != "KMS" || e.broker.repeats != 1 || fmt.Sprint(nodes) != "[n1 n2]" {
		t.Fatalf("%v; %d repeats, calls of %v", out, e.broker.repeats, nodes)
	}
	a, b := sent[0], sent[1]
	if a.RequestID() != b.RequestID() || a.RecordBytes() != b.RecordBytes() || !slices.Equal(slices.Collect(a.Ordinals()), slices.Collect(b.Ordinals())) {
		t.Error("the repeated batch has different ids or records")
	}
	if nonce := a[stream.BatchHeaderSize+4:][:24]; bytes.Contains(b, nonce) {
		t.Error("a nonce was used twice")
	}
	e.stored("1 2")
}

// TestEncryptedRetryAcrossAReshard checks that a closed parent recognises a repeated request even
// though the batch is encrypted.
func TestEncryptedRetryAcrossAReshard(t *testing.T) {
	e := newEnv(t, withProvider(&testProvider{}))
	id := e.create("s", 1)
	e.encrypt("s", "k")
	e.broker.mu.Lock()
	e.broker.loses = func(*pb.AppendRequest) bool {
		e.broker.loses = nil
		_, ev := e.broker.reshardLocked(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 1 << 63})
		e.broker.publishLocked(ev)
		return true
	}
	e.broker.mu.Unlock()
	records := []m{{"PartitionKey": "a", "Data": []byte("1"), "ExplicitHashKey": "0"}, {"PartitionKey": "b", "Data": []byte("2"), "ExplicitHashKey": "340282366920938463463374607431768211455"}}
	out := e.ok("PutRecords", m{"StreamName": "s", "Records": records})
	for _, r := range out["Records"].([]any) {
		if r.(m)["ShardId"] != "shardId-000000000000" {
			t.Errorf("%v", r)
		}
	}
	e.stored("1 2")
}

// TestDataKeyInNewerMetadata reads a batch whose data key is not yet in this gateway's metadata.
func TestDataKeyInNewerMetadata(t *testing.T) {
	p := &testProvider{}
	e := newEnv(t, withProvider(p))
	id := e.create("s", 1)
	e.encrypt("s", "k")
	e.put("s", "k", "x")
	known := e.broker.streams[id]
	e.broker.editStream(id, func(s *pb.Stream) { s.DataKeys, s.DataKey = nil, 0 })
	it := e.iterator("s", "0", "TRIM_HORIZON", nil)
	e.call("GetRecords", m{"ShardIterator": it}).mustBe(t, 500, "InternalFailure", corruptMessage)
	e.broker.mu.Lock()
	e.broker.lags = true
	e.broker.streams[id] = known
	e.broker.publishLocked(&pb.MetadataEvent{Streams: []*pb.Stream{known}})
	e.broker.mu.Unlock()
	if got := dataOf(t, e.read(it, nil)); got != "x" {
		t.Error(got)
	}
}

// TestPutsAskForAKeyOnce checks that the gateway unwraps a data key once per kms.KeyLife, not once
// per put.
func TestPutsAskForAKeyOnce(t *testing.T) {
	registry := prometheus.NewRegistry()
	e := newEnv(t, withProvider(&testProvider{}), func(c *Config, _ *fakeBroker) { c.Registerer = registry })
	e.create("s", 1)
	e.encrypt("s", "k")
	calls := func(want string) {
		t.Helper()
		if got := fmt.Sprint(shown(t, registry, "shardstream_gateway_key_service_calls_total")); got != want {
			t.Errorf("calls: %s; want %s", got, want)
		}
	}
	for range 5 {
		e.put("s", "k", "x")
	}
	calls("map[{generate,ok}:1 {unwrap,ok}:1]")
	e.clock.advance(kms.KeyLife + time.Second)
	e.put("s", "k", "x")
	calls("map[{generate,ok}:1 {unwrap,ok}:2]")
}

// TestSubscriptionsDecrypt checks that events contain decrypted records with their EncryptionType. A
// refusal by the key service ends the subscription.
func TestSubscriptionsDecrypt(t *testing.T) {
	p := &testProvider{}
	e := newEnv(t, withProvider(p))
	id := e.create("s", 1)
	e.put("s", "k", "plain")
	e.encrypt("s", "k")
	e.put("s", "k", "hidden")
	s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
	var data, types []string
	for len(types) < 2 {
		event := s.event()
		if len(event["Records"].([]any)) > 0 {
			data, types = append(data, dataOf(t, event)), append(types, strings.Fields(typesOf(event))...)
		}
	}
	if strings.Join(data, " ") != "plain hidden" || strings.Join(types, " ") != "- KMS" {
		t.Errorf("%v, %v", data, types)
	}
	e.put("s", "k", "more")
	s.delivers("more")
	e.ok("StopStreamEncryption", m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": "k"})
	e.put("s", "k", "open")
	if got, event := s.records(1); got != "open" || typesOf(event) != "-" {
		t.Error(got, event)
	}
	e.encrypt("s", "k")
	e.put("s", "k", "last")
	s.delivers("last")
	s.stop()

	p.set(&kms.Error{Reason: kms.Disabled, Message: "k is disabled."})
	s = e.subscribe(e.consumer("d", id), shard0, "TRIM_HORIZON", nil)
	s.delivers("plain")
	s.mustFail("KMSDisabledException", "k is disabled.")
}

// TestDataKeyOfARestoredCluster checks that the gateway uses a new data key that, after a restore,
// has the id of a cached key.
func TestDataKeyOfARestoredCluster(t *testing.T) {
	provider := &testProvider{}
	e := newEnv(t, withProvider(provider), func(c *Config, _ *fakeBroker) { c.WatchSilence = 50 * time.Millisecond })
	e.create("s", 1)
	restore := e.broker.backup()
	e.encrypt("s", "k")
	e.put("s", "k", "lost with the restore")
	restore()
	e.broker.logs[stream.ShardID{Stream: 1}] = &fakeLog{}
	e.encrypt("s", "k")
	e.put("s", "k", "x")

	other := newEnv(t, withProvider(provider), func(c *Config, _ *fakeBroker) { c.Cluster, c.Data = e.broker, e.broker.data })
	if got := dataOf(t, other.read(other.iterator("s", "0", "TRIM_HORIZON", nil), nil)); got != "x" {
		t.Errorf("another gateway reads %q", got)
	}
}
