package shards

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"slices"
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

func TestReaderGetsOnlyFormsThatItKnows(t *testing.T) {
	block, err := aes.NewCipher(make([]byte, 32))
	testkit.Must(t, err)
	key, err := cipher.NewGCMWithNonceSize(block, 24)
	testkit.Must(t, err)
	plain := stream.NewBatch(nil, stream.ShardID{}, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: make([]byte, 2000)})
	stream.FinishBatch(plain, 1)
	fast, encrypted := plain.Compress(nil, stream.S2), plain.EncryptCopy(key, 1)
	stored := []stream.Batch{plain, fast, plain.Compress(nil, stream.Zstd), encrypted, fast.EncryptCopy(key, 1), plain}
	for _, b := range stored {
		b.Stamp(1, 2, 3)
	}
	for known, want := range map[uint32][]stream.Batch{stream.KnownFlags: stored, 0: {plain, plain, plain, encrypted}} {
		got, err := forReader(slices.Clone(stored), known)
		if err != nil || !slices.EqualFunc(got, want, func(a, b stream.Batch) bool { return bytes.Equal(a, b) }) {
			t.Errorf("flags %d: %d batches differ from the %d wanted: %v", known, len(got), len(want), err)
		}
	}
	if _, err := forReader(stored[4:], 0); stream.KindOf(err) != stream.Internal {
		t.Errorf("a batch that is compressed and encrypted: %v", err)
	}
}
