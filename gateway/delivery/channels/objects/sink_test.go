package objects

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/keys"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

// newSink returns a sink whose buckets are the directories data and errors below dir.
func newSink(dir, format, compression string) (Sink, Letters) {
	namer := keys.Namer{Version: keys.Version, Channel: &pb.Channel{Id: "id", Settings: &pb.ChannelSettings{
		Format: format, Compression: compression, Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{KeyTemplate: "o!{extension}"}},
	}}}
	letters := Letters{Keys: namer, Bucket: Bucket{bucket.Directory(dir).Open("errors", ""), new(Memory)}, StreamARN: "arn", CreatedSecond: func(uint32) int64 { return 1 }}
	return Sink{Keys: namer, Bucket: Bucket{bucket.Directory(dir).Open("data", ""), new(Memory)}, DeadLetters: letters.Write}, letters
}

// roundOf returns a round with one range, whose first records have expired.
func roundOf(expired int, data ...string) delivery.Round {
	return delivery.Round{
		Cluster: "cluster", Number: 1, Warn: func(context.Context, string, bool) error { return nil },
		Plan: &pb.ChannelRound{Ranges: []*pb.ChannelRange{{Shard: 3, End: uint64(len(data))}}},
		Read: func(context.Context, *pb.ChannelRange) iter.Seq2[delivery.Record, error] {
			return func(yield func(delivery.Record, error) bool) {
				var buffer []byte
				for i := expired; i < len(data); i++ {
					if buffer = append(buffer[:0], data[i]...); !yield(delivery.Record{Offset: uint64(i), Origin: stream.Origin{Counter: uint64(i) + 1, Second: 1, ArrivalMs: 1500}, Data: buffer}, nil) {
						return
					}
				}
			}
		},
	}
}

// contents returns the uncompressed objects of a bucket, in the order of their keys.
func contents(t *testing.T, dir, name string) (all []string) {
	paths, _ := filepath.Glob(filepath.Join(dir, name, "*-*-*"))
	for _, path := range paths {
		raw, err := os.ReadFile(path)
		must(t, err)
		var r io.Reader = bytes.NewReader(raw)
		switch filepath.Ext(path) {
		case ".gz":
			r, err = gzip.NewReader(r)
		case ".zst":
			r, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
		}
		must(t, err)
		raw, err = io.ReadAll(r)
		must(t, err)
		all = append(all, string(raw))
	}
	return all
}

func TestJSONObjectsHaveOneLinePerValue(t *testing.T) {
	records := []string{"{\n  \"a\": \"x  y\"\n}\n", "{\"b\":  1}\r\n", "[1,\r2]", "1\n\n", "{\n}{}"}
	for version, want := range map[uint32]string{
		keys.Version: "{\"a\":\"x  y\"}\n{\"b\":  1}\r\n[1,2]\n1\n{}\n{}\n",
		// A round of the first version may have an object from a gateway of an earlier release (D4).
		keys.FirstVersion: records[0] + records[1] + records[2] + "\n" + records[3],
	} {
		dir := t.TempDir()
		sink, _ := newSink(dir, "JSON", "NONE")
		round := roundOf(0, records...)
		sink.Keys.Version, round.Plan.KeyVersion = version, version
		for range 2 {
			_, err := sink.Deliver(t.Context(), round)
			must(t, err)
		}
		if got := contents(t, dir, "data"); len(got) != 1 || got[0] != want {
			t.Errorf("version %d: got %q, want %q", version, got, want)
		}
	}
}

func TestFormats(t *testing.T) {
	for format, want := range map[string]struct {
		object string
		codes  []string
	}{
		"JSON":       {"{}\n[1]\n", []string{"INVALID_JSON", "INVALID_UTF8", "INVALID_JSON"}},
		"STRING":     {"{}\nsecret\n\n[1]\n", []string{"INVALID_UTF8"}},
		"BYTE_ARRAY": {"{}secret\"\xff\"[1]\n", nil},
	} {
		for _, compression := range []string{"NONE", "GZIP", "ZSTD"} {
			dir := t.TempDir()
			sink, _ := newSink(dir, format, compression)
			for range 2 { // D4
				result, err := sink.Deliver(t.Context(), roundOf(0, "{}", "secret", "\"\xff\"", "", "[1]\n"))
				must(t, err)
				info, err := os.Stat(filepath.Join(dir, "data", result.LastObject))
				must(t, err)
				if n, got := uint64(len(want.codes)), result.Totals; got.Records != 5-n || got.DeadLetters != n || got.BytesIn != 15 || got.BytesOut != uint64(info.Size()) {
					t.Errorf("%s, %s: got %v", format, compression, got)
				}
			}
			if got := contents(t, dir, "data"); len(got) != 1 || got[0] != want.object {
				t.Errorf("%s, %s: got %q", format, compression, got)
			}
			var codes []string
			for line := range strings.Lines(strings.Join(contents(t, dir, "errors"), "")) {
				var l letter
				must(t, json.Unmarshal([]byte(line), &l))
				sequence, _ := stream.ParseSequence(l.SequenceNumber)
				if codes = append(codes, l.Code); l.ShardID != "shardId-000000000003" || l.Arrival != 1.5 || sequence.Arrival != 1 || strings.Contains(line, "secret") {
					t.Errorf("got the dead letter %s", line)
				}
			}
			if fmt.Sprint(codes) != fmt.Sprint(want.codes) {
				t.Errorf("%s: got the codes %v", format, codes)
			}
		}
	}
}

func TestIncompleteRangeReplacesNothing_D5(t *testing.T) {
	dir := t.TempDir()
	sink, _ := newSink(dir, "JSON", "NONE")
	for _, c := range []struct {
		expired int
		want    string
	}{{4, ""}, {0, "1\n4\n"}, {2, "1\n4\n"}, {3, "1\n4\n"}} {
		result, err := sink.Deliver(t.Context(), roundOf(c.expired, "1", "b", "c", "4"))
		must(t, err)
		if got := strings.Join(contents(t, dir, "data"), ""); got != c.want || result.Totals.Expired != uint64(c.expired) {
			t.Errorf("with %d expired records: got %q, %v", c.expired, got, result.Totals)
		}
	}
	if got := contents(t, dir, "errors"); len(got) != 1 || strings.Count(got[0], "\n") != 2 {
		t.Errorf("got the dead letters %q", got)
	}
}

func TestManyDeadLettersGoInSpans_D8(t *testing.T) {
	dir := t.TempDir()
	sink, _ := newSink(dir, "JSON", "NONE")
	for _, expired := range []int{0, 7} {
		_, err := sink.Deliver(t.Context(), roundOf(expired, make([]string, letterSpan+1)...))
		must(t, err)
	}
	if got := contents(t, dir, "errors"); len(got) != 2 || strings.Count(got[0], "\n") != letterSpan || strings.Count(got[1], "\n") != 1 {
		t.Errorf("got %d objects", len(got))
	}
}

func TestRangeWaitsForItsDeadLetters_D1(t *testing.T) {
	sink, _ := newSink(t.TempDir(), "JSON", "NONE")
	sink.DeadLetters = func(context.Context, *pb.ChannelRange, int, []delivery.DeadLetter) error { return io.ErrClosedPipe }
	if _, err := sink.Deliver(t.Context(), roundOf(0, "1", "b")); err != io.ErrClosedPipe {
		t.Errorf("got %v", err)
	}
}

func TestCheckFindsAStoreThatIgnoresKMS(t *testing.T) {
	dir := t.TempDir()
	_, letters := newSink(dir, "JSON", "NONE")
	must(t, letters.Check(t.Context()))
	letters.Keys.Channel.Settings.KmsKeyId = "key"
	if _, fatal := errors.AsType[*delivery.Fatal](letters.Check(t.Context())); !fatal || len(contents(t, dir, "errors")) > 0 {
		t.Error("the check passed, or left its object")
	}
}

// The settings can't be changed later, so such a channel could never deliver.
func TestCheckFindsKeysThatADirectoryCannotStore(t *testing.T) {
	const suffix = len("-364b5f1a-000007-00000000000000000042")
	for template, fits := range map[string]bool{
		strings.Repeat("a", 255) + "/" + strings.Repeat("b", 255-suffix): true,
		strings.Repeat("a", 256) + "/b":                                  false,
		strings.Repeat("b", 256-suffix):                                  false,
	} {
		s, _ := newSink(t.TempDir(), "JSON", "NONE")
		s.Keys.Channel.Settings.GetObjects().KeyTemplate = template
		_, err := s.Deliver(t.Context(), roundOf(0, "1"))
		if _, fatal := errors.AsType[*delivery.Fatal](s.Check(t.Context())); fatal == fits || (err == nil) != fits {
			t.Errorf("%d bytes: fatal is %v, and the delivery returns %v", len(template), fatal, err)
		}
	}
	_, letters := newSink(t.TempDir(), "JSON", "NONE")
	letters.Keys.Channel.Settings.DeadLetterPrefix = strings.Repeat("a", 200)
	if _, fatal := errors.AsType[*delivery.Fatal](letters.Check(t.Context())); !fatal {
		t.Error("the check accepts a prefix with which the first dead letter stops the channel")
	}
}
