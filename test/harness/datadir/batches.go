package datadir

import (
	"bytes"
	"iter"
	"os"
	"path/filepath"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/stream"
)

// Index is like bytes.Index for a file of a broker. If a compressed block has the text, it returns the block's last byte.
func Index(content []byte, text string) int {
	for last, b := range inBlocks(content) {
		if bytes.Contains(b, []byte(text)) {
			return last
		}
	}
	return bytes.Index(content, []byte(text))
}

// inBlocks yields the batches of a file's intact blocks, each with the position of its block's last byte.
func inBlocks(content []byte) iter.Seq2[int, stream.Batch] {
	return func(yield func(int, stream.Batch) bool) {
		for at := range positionsOf(content, block.Magic) {
			b, err := block.Check(content[at:])
			if err != nil {
				continue
			}
			batches, _ := b.Decompress(nil, make([]byte, b.DecompressSpace())) // none after an error
			for _, batch := range batches {
				if !yield(at+len(b)-1, batch) {
					return
				}
			}
		}
	}
}

func positionsOf(content []byte, magic string) iter.Seq[int] {
	return func(yield func(int) bool) {
		for from := 0; ; from++ {
			i := bytes.Index(content[from:], []byte(magic))
			if from += i; i < 0 || !yield(from) {
				return
			}
		}
	}
}

// HasCompressed reports whether the journal or the shards of a data directory have an intact batch that a gateway has
// compressed. The broker may be running.
func HasCompressed(dir string) bool {
	magic := stream.NewBatch(nil, stream.ShardID{}, [16]byte{}, [16]byte{}, 0)[:4]
	for _, pattern := range []string{"journal/J-*.log", "shards/shared/*", "shards/*/*/*.seg"} {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern)) // a bad pattern finds no file
		for _, path := range paths {
			content, _ := os.ReadFile(path) // files come and go
			for at := range positionsOf(content, string(magic)) {
				if b, err := stream.CheckBatch(content[at:]); err == nil && b.Compressed() {
					return true
				}
			}
			for _, b := range inBlocks(content) {
				if b.Compressed() {
					return true
				}
			}
		}
	}
	return false
}

// Rewritten returns the segments that a broker has begun to compress after their flush.
func Rewritten(dir string) []string {
	paths, _ := filepath.Glob(filepath.Join(dir, "shards/*/*/*-*.seg")) // the pattern is valid
	return paths
}
