package metadata

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"google.golang.org/protobuf/encoding/protodelim"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func smallWorld(tb testing.TB) *world {
	w := newWorld(tb, "a", "b")
	w.active("s", 3, "a", "b")
	w.must(tag(1, 9, "k", "l", "m"))
	w.must(create("t", 1, "b"))
	w.must(suspect("a", 1, w.refs(1, "a")[0]))
	w.must(acceptLoss(&pb.LostRange{Replica: w.refs(1, "a")[0], End: 3, Reason: "r"}))
	w.must(w.placed(merge(1, 1, 2), "a"))
	w.createdAll(1)
	w.must(sealParents(1))
	w.sealOne(1, 1)
	return w
}

func TestSnapshotRestores(t *testing.T) {
	for name, s := range map[string]*State{"empty": NewState(), "small": smallWorld(t).s} {
		data := encode(t, s)
		got, err := ReadSnapshot(iotest.OneByteReader(bytes.NewReader(data)))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got.Index() != s.Index() || got.OpenShards() != s.OpenShards() || !bytes.Equal(encode(t, got), data) {
			t.Errorf("%s: the restored state differs", name)
		}
	}
}

func TestSnapshotNewerFormat(t *testing.T) {
	var buf bytes.Buffer
	_, err := protodelim.MarshalTo(&buf, &pb.SnapshotChunk{Part: &pb.SnapshotChunk_Header{Header: &pb.SnapshotHeader{FormatVersion: formatForgotten + 1}}})
	must(t, err)
	buf.WriteString("whatever the future writes")
	_, err = ReadSnapshot(&buf)
	if stream.KindOf(err) != stream.Invalid || !strings.Contains(err.Error(), "format 3") || strings.Contains(err.Error(), "\n") {
		t.Error(err)
	}
}

func TestSnapshotCorruption(t *testing.T) {
	data := encode(t, smallWorld(t).s)
	for i := range data {
		for bit := range 8 {
			bad := bytes.Clone(data)
			bad[i] ^= 1 << bit
			if _, err := ReadSnapshot(bytes.NewReader(bad)); err == nil {
				t.Fatalf("ReadSnapshot accepted a flip of bit %d in byte %d", bit, i)
			}
		}
		if _, err := ReadSnapshot(bytes.NewReader(data[:i])); stream.KindOf(err) != stream.Corrupt {
			t.Fatalf("cut to %d bytes: %v", i, err)
		}
	}
	if _, err := ReadSnapshot(bytes.NewReader(append(data, 0))); stream.KindOf(err) != stream.Corrupt {
		t.Errorf("one extra byte: %v", err)
	}
}

func TestSnapshotWriteFails(t *testing.T) {
	s := smallWorld(t).s
	size := len(encode(t, s))
	for n := range size {
		if err := s.WriteSnapshot(&fullWriter{left: n}); err == nil {
			t.Fatalf("no error with room for %d of %d bytes", n, size)
		}
	}
}

type fullWriter struct{ left int }

func (w *fullWriter) Write(p []byte) (int, error) {
	if len(p) > w.left {
		return w.left, io.ErrShortWrite
	}
	w.left -= len(p)
	return len(p), nil
}

func FuzzReadSnapshot(f *testing.F) {
	data := encode(f, smallWorld(f).s)
	f.Add(data)
	f.Add(encode(f, NewState()))
	f.Add(data[:len(data)/2])
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := ReadSnapshot(bytes.NewReader(data))
		if err != nil {
			if k := stream.KindOf(err); k != stream.Corrupt && k != stream.Invalid {
				t.Fatal(err)
			}
			return
		}
		decode(t, encode(t, s))
	})
}

// FuzzCommand checks that for any bytes, either DecodeCommand fails or Apply is deterministic.
func FuzzCommand(f *testing.F) {
	for _, c := range []*pb.Command{
		initCmd(nil), register("a", "d"), create("x", 2, "a"), created("a", 1), activate(2), deleteName("s", 1), remove(1),
		retention(1, 48, true), tag(1, 3, "q"), untag(1, "k"), suspect("a", 1), acceptLoss(&pb.LostRange{Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: 1}}),
		sealParents(1), seals("a", 1, &pb.Seal{StreamId: 1, Shard: 2, Epoch: 2, Version: 5, FinalOffset: 3}), expire(1, 1), drain("a"), undrain("a"),
		removeBroker("b", true),
		{Op: &pb.Command_Reshard{Reshard: count(1, 2)}},
		{Op: &pb.Command_Reshard{Reshard: split(1, 0, stream.HashKey{Hi: 9})}},
	} {
		f.Add(marshal(f, c))
	}
	s := smallWorld(f).s
	before := encode(f, s)
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := DecodeCommand(data)
		if err != nil {
			if stream.KindOf(err) != stream.Corrupt {
				t.Fatal(err)
			}
			return
		}
		one, res := s.Apply(100, c)
		two, res2 := s.Apply(100, c)
		if res.String() != res2.String() || !bytes.Equal(encode(t, one), encode(t, two)) {
			t.Fatal("applying the same command twice gave different results")
		}
		if !bytes.Equal(encode(t, s), before) {
			t.Fatal("the state was changed")
		}
	})
}

// TestSnapshotOfSingleNodeRestores reads a snapshot that the single-node release wrote.
func TestSnapshotOfSingleNodeRestores(t *testing.T) {
	data, err := os.ReadFile("testdata/single-node.snapshot")
	must(t, err)
	s := decode(t, data)
	if len(s.Brokers()) != 2 || len(s.Streams()) != 2 {
		t.Errorf("brokers %v, streams %v", s.Brokers(), s.Streams())
	}
	w := &world{tb: t, s: s, index: s.Index(), now: 9000}
	w.looks(1, "a b*")
	w.must(rejoin("a", "disk-a", 0))
	w.must(rejoin("b", "disk-b", 0))
	w.looks(1, "a* b")
	id := s.StreamByName("t").GetId()
	w.refuses(stream.WrongState, activate(id))
	w.createdAll(id)
	w.looks(id, "b*")
	w.must(activate(id))
}

// TestSnapshotOfClusterRestores reads a snapshot from the release before resharding.
func TestSnapshotOfClusterRestores(t *testing.T) {
	data, err := os.ReadFile("testdata/cluster.snapshot")
	must(t, err)
	s := decode(t, data)
	if len(s.Brokers()) != 3 || len(s.Streams()) != 2 || s.OpenShards() != 3 {
		t.Errorf("brokers %v, streams %v", s.Brokers(), s.Streams())
	}
	w := &world{tb: t, s: s, index: s.Index(), now: 9000}
	w.must(unfence("a", 1))
	w.must(rejoin("c", "disk-c", 1))
	id := s.StreamByName("s").GetId()
	w.resharded(count(id, 3), "a", "b", "c")
	w.treeIs(id, "0 closed; 1 closed; 2<0 open; 3<0 closed; 4<1 closed; 5<1 open; 6<3,4 open")
	if got := decode(t, encode(t, w.s)).OpenShards(); got != w.s.OpenShards() {
		t.Errorf("%d open shards after the reshard and a restore", got)
	}
}
