package backup

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"shardstream/internal/bucket"
	"shardstream/stream"
)

func TestSeriesContinuesWithCompression(t *testing.T) {
	defer func(was int) { chunkBytes = was }(chunkBytes)
	chunkBytes = 15_000 // two batches
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	for _, run := range []struct {
		codec  stream.Codec
		chunks int
	}{{stream.NoCodec, 2}, {stream.Zstd, 4}} {
		for range 4 {
			n.putData(first, make([]byte, 10_000), run.codec)
		}
		name, copied := create(t, b, &scripted{Source: n})
		m, err := readManifest(t.Context(), b, name)
		if must(t, err); m.Format != formatVersion || copied != 4 || len(chunkFiles(t, b)) != run.chunks {
			t.Errorf("format %d, %d new records, chunks %v", m.Format, copied, chunkFiles(t, b))
		}
	}
	was, err := n.Read(t.Context(), first, 0, readBytes)
	must(t, err)
	k, err := Open(t.Context(), b, Choice{})
	must(t, err)
	if _, shares := k.Shares([]string{"n"}); shares["n"] != int64(was.Size()) {
		t.Errorf("a restore expects %v bytes, want %d", shares, was.Size())
	}
	is, err := restore(t, b, "", time.Time{}).Read(t.Context(), first, 0, readBytes)
	must(t, err)
	for i, want := range was.RawBatches {
		got := stream.Batch(is.RawBatches[i])
		if plain, _ := got.Plain(); !got.Compressed() || !bytes.Equal(got, want) && !bytes.Equal(plain, want) {
			t.Errorf("batch %d has the codec %d and %d bytes, and had %d bytes", i, got.Codec(), len(got), len(want))
		}
	}
}

func TestCompressionResumesAfterNoise(t *testing.T) {
	var c creator
	compresses := func(data []byte) bool {
		b := stream.NewBatch(nil, first, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: data})
		stream.FinishBatch(b, 1)
		b.Stamp(1, 0, 1)
		_, content := c.encode(nil, first.Stream, 0, 1, []stream.Batch{b})
		return len(content) < len(b)
	}
	noise, zeros := make([]byte, tellingBytes), make([]byte, tellingBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for range 100 {
		compresses(noise)
	}
	skipped := 0
	for skipped <= maxSkipped && !compresses(zeros) {
		skipped++
	}
	if skipped == 0 || skipped > maxSkipped || !compresses(zeros) {
		t.Errorf("%d chunks of zeros have stayed uncompressed", skipped)
	}
}
