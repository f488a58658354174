package token

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"testing"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type fixedClock struct{}

func (fixedClock) Now() time.Time { return time.UnixMilli(fixedClock{}.NowMs()) }
func (fixedClock) NowMs() int64   { return 1_700_000_000_000 }

// FuzzIteratorText checks that only sealed iterators and page tokens open. Any
// other text must be refused as invalid, not as an internal failure.
func FuzzIteratorText(f *testing.F) {
	c := NewSealer(fixedClock{}, slog.New(slog.DiscardHandler))
	meta := &metadata.View{Cluster: &pb.ClusterInfo{TokenKey: make([]byte, 32)}}
	good, failure := c.SealIterator(meta, Iterator{Shard: stream.ShardID{Stream: 1, Number: 2}, Offset: 3, Name: "s"})
	if failure != nil {
		f.Fatal(failure)
	}
	token, failure := c.SealPage(meta, ListShards, Stream{ID: 1, Name: "s"})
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
		} else if failure.Code != kinesis.InvalidArgument("Invalid ShardIterator.").Code {
			t.Fatalf("%q: %v", text, failure)
		}
		var content Stream
		if failure := c.OpenPage(meta, ListShards, text, &content); failure == nil {
			if content.ID != 1 || content.Name != "s" {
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
	f.Add([]byte{}, uint64(ignoredBit+7), uint32(1), uint64(9), "mirror")
	f.Fuzz(func(t *testing.T, raw []byte, id uint64, shard uint32, offset uint64, name string) {
		const issueTimeAt = 20
		hasIgnoredBit := len(raw) > iteratorFixed && binary.BigEndian.Uint64(raw[issueTimeAt:])&ignoredBit != 0
		if i, ok := parseIterator(raw); ok && !hasIgnoredBit && !bytes.Equal(i.append(nil), raw) {
			t.Fatalf("%x reads as %+v", raw, i)
		}
		want := Iterator{
			Shard: stream.ShardID{Stream: stream.StreamID(id), Number: shard}, Offset: stream.Offset(offset), Name: name,
			issuedMs: int64(id),
		}
		got, ok := parseIterator(want.append(nil))
		want.issuedMs &^= ignoredBit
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
		var s Sealer
		key := bytes.Repeat([]byte{7}, 32)
		text, err := s.seal(key, "a", plain)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.open(key, "a", text); err != nil || got == nil || !bytes.Equal(got, plain) {
			t.Fatalf("opens as %x, %v", got, err)
		}
		if got, _ := s.open(key, "b", text); got != nil {
			t.Fatal("opens for another purpose")
		}
		if got, _ := s.open(bytes.Repeat([]byte{8}, 32), "a", text); got != nil {
			t.Fatal("opens with another key")
		}
		changed := []byte(text)
		changed[at%uint(len(changed))] ^= flip
		if got, err := s.open(key, "a", string(changed)); err != nil || got != nil && !bytes.Equal(got, plain) {
			t.Fatalf("the changed text opens as %x, %v", got, err)
		}
	})
}
