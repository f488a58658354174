package chunk

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

var text = bytes.Repeat([]byte("a line of a log "), 50)

func batchOf(data []byte, codec stream.Codec) stream.Batch {
	b := stream.NewBatch(nil, stream.ShardID{}, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: data})
	if stream.FinishBatch(b, 1); codec != stream.NoCodec {
		b = b.Compress(nil, codec)
	}
	return b
}

func stamped(batches ...stream.Batch) []stream.Batch {
	for i, b := range batches {
		b.Stamp(1, stream.Offset(i), 7)
	}
	return batches
}

func TestEachFormReturnsItsBatches_T3(t *testing.T) {
	block, err := aes.NewCipher(make([]byte, 32))
	testkit.Must(t, err)
	aead, err := cipher.NewGCMWithNonceSize(block, 24)
	testkit.Must(t, err)
	noise := make([]byte, 200_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	broken := batchOf(text, stream.S2)
	clear(broken[len(broken)-8:])
	for _, c := range []struct {
		name                        string
		batches                     []stream.Batch
		mayCompress, whole, oldName bool
	}{
		{"a hole", nil, true, false, true},
		{"with older brokers", stamped(batchOf(text, 0)), false, false, true},
		{"plain", stamped(batchOf(text, 0)), true, true, false},
		{"mixed", stamped(batchOf(text, 0), batchOf(text, stream.S2), batchOf(text, stream.Zstd), batchOf(text, stream.S2).EncryptCopy(aead, 1)), true, true, false},
		{"random", stamped(batchOf(noise, 0)), true, false, true},
		{"encrypted", stamped(batchOf(noise, 0).EncryptCopy(aead, 1)), true, false, true},
		{"random and compressed", stamped(batchOf(noise, 0), batchOf(text, stream.S2)), true, false, false},
		{"does not unpack", stamped(batchOf(text, 0), broken), true, false, false},
		{"too large to unpack", slices.Repeat(stamped(batchOf(make([]byte, 1<<20), stream.S2)), maxUncompressed>>20), true, false, false},
	} {
		made, content := Encode(0, 40, c.batches, c.mayCompress)
		if got, ok := Parse(made.Name()); !ok || got != made || (strings.Count(made.Name(), "-") == 3) != c.oldName {
			t.Errorf("%s: %s is parsed as %+v, %v", c.name, made.Name(), got, ok)
		}
		want := slices.Concat(c.batches...)
		if c.whole && len(content) > len(want)/2 || !c.whole && !bytes.Equal(content, want) {
			t.Errorf("%s: the object has %d bytes for %d", c.name, len(content), len(want))
		}
		if c.whole {
			want = nil
			for _, b := range c.batches {
				plain, _ := b.Plain()
				want = append(want, plain...)
			}
		}
		if got, ok := made.Batches(content); !ok || !bytes.Equal(slices.Concat(got...), want) {
			t.Errorf("%s: other batches return, and ok is %v", c.name, ok)
		}
	}
}

func TestOtherNamesAreIgnored(t *testing.T) {
	for _, suffix := range []string{"-", ".tmp", "-5", "-0-0", "-5-1", "-5-2-1", "-5-2.tmp"} {
		if _, ok := Parse(Chunk{To: 1}.Name() + suffix); ok {
			t.Errorf("a name may end with %s", suffix)
		}
	}
}

func TestAnyCorruptionIsFound_I14(t *testing.T) {
	c, content := Encode(0, 2, stamped(batchOf(text, 0), batchOf(text, stream.S2)), true)
	for bit := range 8 * len(content) {
		flipped := slices.Clone(content)
		flipped[bit/8] ^= 1 << (bit % 8)
		for _, corrupt := range [][]byte{flipped, content[:bit/8]} {
			if _, ok := c.Batches(corrupt); ok {
				t.Errorf("%d bytes with damage at bit %d pass", len(corrupt), bit)
			}
		}
	}
}

func TestStatedSizeBoundsTheMemory(t *testing.T) {
	c, content := Encode(0, 1, stamped(batchOf(make([]byte, 4<<20), 0)), true)
	for _, size := range []uint32{0, 1000, maxUncompressed + 1, math.MaxUint32} {
		var ok bool
		if n := testkit.Allocated(func() { _, ok = c.Batches(finish(content, size)) }); ok || n > 1<<20 {
			t.Fatalf("the size %d costs %d bytes, and ok is %v", size, n, ok)
		}
	}
}

// FuzzBatches sets the checksums of the object and of its name right, so that the input reaches the decoders.
func FuzzBatches(f *testing.F) {
	_, content := Encode(0, 2, stamped(batchOf(text, 0), batchOf(text[3:], stream.S2)), true)
	f.Add(content[headerSize:], binary.LittleEndian.Uint16(content[8:]))
	f.Fuzz(func(t *testing.T, frame []byte, size uint16) {
		Chunk{}.Batches(frame)
		content := finish(append(make([]byte, headerSize), frame...), uint32(size))
		raw, _ := decompress(content)
		if batches, ok := (Chunk{CRC: crc32.Checksum(raw, castagnoli)}).Batches(content); ok && len(slices.Concat(batches...)) != int(size) {
			t.Fatalf("the batches do not have the stated %d bytes", size)
		}
	})
}
