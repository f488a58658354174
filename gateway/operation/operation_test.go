package operation

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/metrics"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestEverySignatureRefusalHasAnAnswer(t *testing.T) {
	for reason := sigv4.Missing; reason <= sigv4.KeyExpired; reason++ {
		if refusals[reason] == nil {
			t.Errorf("reason %d has no answer", reason)
		}
	}
	if len(refusals) != int(sigv4.KeyExpired) {
		t.Errorf("%d answers", len(refusals))
	}
}

func TestCallRatesCoverAllOperations(t *testing.T) {
	others := map[kinesis.Op]bool{
		kinesis.StartStreamEncryption: true, kinesis.StopStreamEncryption: true,
		kinesis.PutRecord: true, kinesis.PutRecords: true, kinesis.GetRecords: true, kinesis.GetShardIterator: true, kinesis.SubscribeToShard: true,
	}
	for _, op := range kinesis.Ops() {
		if _, limited := callRates[op]; limited == (others[op] || op.IsDelivery()) {
			t.Errorf("%s is limited: %v", op, limited)
		}
	}
}

// TestCallsLeaveAReplacedCluster checks that if an operator replaces the cluster, the gateway cancels
// calls routed with the old metadata. They must not reach a new stream that has the same id.
func TestCallsLeaveAReplacedCluster(t *testing.T) {
	of := func(name string) *metadata.View {
		shard := &pb.Shard{StreamId: 1, Leader: 1, Replicas: []*pb.Replica{{Id: 1, NodeId: "n1"}}}
		return new(metadata.View).Apply([]*pb.MetadataEvent{{Streams: []*pb.Stream{{Id: 1, Name: name}}, Shards: []*pb.Shard{shard}}})
	}
	before, after := of("s"), of("other")
	var current atomic.Pointer[metadata.View]
	for name, change := range map[string]func(*inflight, *NodeCall){
		"before the call": func(f *inflight, n *NodeCall) { current.Store(after); f.Begin(current.Load, before, n) },
		"during the call": func(f *inflight, n *NodeCall) {
			current.Store(before)
			f.Begin(current.Load, before, n)
			f.moved(after)
		},
	} {
		f := &inflight{calls: make(map[*NodeCall]struct{})}
		n := &NodeCall{Node: "n1", Stream: before.Stream(1), Shards: []uint32{0}, Cancel: func() {}}
		if change(f, n); !f.End(n) {
			t.Errorf("replaced %s: the call was not canceled", name)
		}
	}
}

// silentCluster fails every metadata watch.
type silentCluster struct{ pb.ClusterClient }

func (silentCluster) WatchMetadata(context.Context, *pb.WatchMetadataRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[pb.MetadataEvent], error) {
	return nil, stream.Errorf(stream.Unavailable, "test", "silent")
}

func fuzzCall(f *testing.F) (*Call, *metadata.View) {
	m, err := metrics.New(nil, nil)
	if err != nil {
		f.Fatal(err)
	}
	s := New(Config{Cluster: silentCluster{}}.WithDefaults(), m, f.Context(), nil)
	f.Cleanup(s.Metacache.Close)
	return &Call{Request: &transport.Request{}, Service: s}, &metadata.View{Cluster: &pb.ClusterInfo{TokenKey: make([]byte, 32)}}
}

// FuzzIteratorText checks that only sealed iterators and page tokens open. Any
// other text must be refused as invalid, not as an internal failure.
func FuzzIteratorText(f *testing.F) {
	c, meta := fuzzCall(f)
	good, failure := c.SealIterator(meta, Iterator{Shard: stream.ShardID{Stream: 1, Number: 2}, Offset: 3, Name: "s"})
	if failure != nil {
		f.Fatal(failure)
	}
	token, failure := c.SealToken(meta, TokenShards, streamToken{Stream: 1, Name: "s"})
	if failure != nil {
		f.Fatal(failure)
	}
	for _, s := range []string{"", `"`, `""`, good, `"` + good + `"`, good[:len(good)-4], good + "AAAA", token, "AAAAAAAAAAE=", "AAAAAAAAAAEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		i, failure := c.OpenIterator(meta, text)
		if failure == nil {
			// The text may differ in padding bits that base64 ignores.
			if i.Shard != (stream.ShardID{Stream: 1, Number: 2}) || i.Offset != 3 || i.Name != "s" {
				t.Fatalf("%q opens as %+v", text, i)
			}
		} else if failure.Code != kinesis.InvalidIterator().Code {
			t.Fatalf("%q: %v", text, failure)
		}
		var content streamToken
		if failure := c.OpenToken(meta, TokenShards, text, &content); failure == nil {
			if content.Stream != 1 || content.Name != "s" {
				t.Fatalf("%q opens as %+v", text, content)
			}
		} else if failure.Code != kinesis.InvalidNextToken().Code {
			t.Fatalf("%q: %v", text, failure)
		}
	})
}

// FuzzIteratorContent checks that an iterator's content survives a round trip,
// and that parseIterator handles arbitrary bytes.
func FuzzIteratorContent(f *testing.F) {
	f.Add([]byte{}, uint64(0), uint32(0), uint64(0), "s")
	f.Add(make([]byte, iteratorFixed), uint64(1)<<63, ^uint32(0), ^uint64(0), "")
	f.Add(make([]byte, iteratorFixed+1), uint64(7), uint32(1), uint64(9), "name")
	f.Add([]byte{}, uint64(mirroredBit+7), uint32(1), uint64(9), "mirror")
	f.Fuzz(func(t *testing.T, raw []byte, id uint64, shard uint32, offset uint64, name string) {
		if i, ok := parseIterator(raw); ok && !bytes.Equal(i.append(nil), raw) {
			t.Fatalf("%x reads as %+v", raw, i)
		}
		want := Iterator{
			Shard: stream.ShardID{Stream: stream.StreamID(id), Number: shard}, Offset: stream.Offset(offset), Name: name,
			issuedMs: int64(id &^ mirroredBit), Mirrored: id&mirroredBit != 0,
		}
		got, ok := parseIterator(want.append(nil))
		if ok != (name != "") || ok && got != want {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	})
}

// FuzzSealer checks that a sealed text opens only with its own key and purpose,
// and that changing a byte cannot change the content.
func FuzzSealer(f *testing.F) {
	f.Add([]byte("plain"), uint(3), byte(1))
	f.Add([]byte{}, uint(0), byte(0x80))
	f.Fuzz(func(t *testing.T, plain []byte, at uint, flip byte) {
		if len(plain) > 1<<15 {
			return
		}
		var s sealer
		key := bytes.Repeat([]byte{7}, 32)
		text, err := s.seal(key, "a", plain)
		if err != nil {
			t.Fatal(err)
		}
		if got, ok, err := s.open(key, "a", text); err != nil || !ok || !bytes.Equal(got, plain) {
			t.Fatalf("opens as %x, %v, %v", got, ok, err)
		}
		if _, ok, _ := s.open(key, "b", text); ok {
			t.Fatal("opens for another purpose")
		}
		if _, ok, _ := s.open(bytes.Repeat([]byte{8}, 32), "a", text); ok {
			t.Fatal("opens with another key")
		}
		changed := []byte(text)
		changed[at%uint(len(changed))] ^= flip
		if got, ok, err := s.open(key, "a", string(changed)); err != nil || ok && !bytes.Equal(got, plain) {
			t.Fatalf("the changed text opens as %x, %v", got, err)
		}
	})
}

func TestPolicyCacheDropsWhatNoResourceHas(t *testing.T) {
	p := policyCache{damaged: func(string, error) {}}
	for _, text := range []string{"of a stream", "of a consumer", "replaced"} {
		p.of(text)
	}
	s := &pb.Stream{Id: 1, Name: "s", Policy: "of a stream", Consumers: []*pb.Consumer{{Name: "c", Policy: "of a consumer"}}}
	p.keepThoseOf(new(metadata.View).Apply([]*pb.MetadataEvent{{Cluster: &pb.ClusterInfo{}, Streams: []*pb.Stream{s}}}))
	if len(p.docs) != 2 || p.docs["replaced"] != nil {
		t.Errorf("the cache has %v", p.docs)
	}
	if p.keepThoseOf(new(metadata.View)); len(p.docs) > 0 {
		t.Errorf("without metadata, the cache has %v", p.docs)
	}
}
