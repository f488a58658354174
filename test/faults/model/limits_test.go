package model

import (
	"encoding/base64"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"shardstream/test/harness/history"
)

const (
	limitSize      = "limit a stream's size"
	exceedLimit    = "exceed a size limit"
	limitBacklog   = "copy a backlog, and limit the mirror"
	promoteBacklog = "copy a backlog, promote, and limit the stream"
)

// Ordinary records stay far below sizeLimit. A record whose partition key begins with ballastKey has ballastBytes more.
const (
	sizeLimit    = 1 << 20
	ballastKey   = "ballast"
	ballastBytes = 64 << 10
	// minBallastBytes is the size below which no compression can shrink the ballast of a record.
	minBallastBytes = ballastBytes / 4 * 3
	// copiedBatchBytes is the most data that a mirror stores in one batch.
	copiedBatchBytes = 1 << 20
)

// fillerKey is the partition key of ballast that also has filler, which takes almost no space in the archive.
const fillerKey = ballastKey + "-filler"

var filler = strings.Repeat("-", ballastBytes)

// limits sets size limits and exceeds them. A stream is above its limit only within a step.
func limits(w *world) {
	if w.seed < firstTrimSeed {
		return
	}
	unlimited := func(s *stream) bool { return w.readable(s) && s.maxBytes == 0 }
	copies := func(s *stream) bool { return s.stage == copying && w.intact() }

	w.offerOn(limitSize, 1.5, unlimited, func(s *stream) { w.limit(s) })
	w.offerOn(exceedLimit, 2, func(s *stream) bool { return w.readable(s) && s.canExceed() }, func(s *stream) {
		w.putSkewed(s, ballastKey)
		w.awaitCopy(s)
		w.awaitLimit(s)
	})
	w.offerOn(limitBacklog, 1, copies, func(s *stream) {
		if w.limit(s) {
			w.copyBacklog(s)
			w.awaitLimit(s)
		}
	})
	w.offerOn(promoteBacklog, 1.5, func(s *stream) bool { return copies(s) && unlimited(s) }, func(s *stream) {
		w.copyBacklog(s)
		w.verify(s)
		w.promote(s, "mirror", "promote", s.name, "--force", "--accept-loss", "unfenced")
		w.limit(s)
		w.awaitLimit(s)
	})
	w.guarantee("a stream keeps its size limit", func() {
		for _, s := range w.live() {
			if got := w.describe(s).MaxBytes; got != s.maxBytes {
				w.failf("%s has the size limit %d, want %d", s.name, got, s.maxBytes)
			}
		}
	})
}

func (s *stream) canExceed() bool { return s.maxBytes > 0 && s.stage != broken }

// limit gives a stream the size limit, and reports whether the cluster has accepted it.
func (w *world) limit(s *stream) bool {
	_, err := w.tryUse("stream", "retention", s.name, "--max-size", "1MiB", "--yes")
	if w.expectAccepted(err); err != nil {
		return false
	}
	s.maxBytes = sizeLimit
	return true
}

// ballast returns the text that makes the records of a partition key large, or "".
func (w *world) ballast(key string) string {
	if !strings.HasPrefix(key, ballastKey) {
		return ""
	}
	random := make([]byte, minBallastBytes)
	for i := range random {
		random[i] = byte(w.rand.Uint32())
	}
	text := base64.URLEncoding.EncodeToString(random)
	if key == fillerKey {
		text += filler
	}
	return text
}

// putSkewed puts more than the size limit and its margin, all or most of it with one partition key. The newest records are small, and spread over the shards.
func (w *world) putSkewed(s *stream, hotKey string) {
	keys := slices.Repeat([]string{hotKey}, 4)
	bytes := 2 * sizeLimit
	if s.isMirror() {
		bytes += copiedBatchBytes
		w.sourceChanges++
	} else if w.varies(2) {
		keys[0] = fmt.Sprint(ballastKey, "-", w.rand.IntN(16))
	}
	for i := range bytes / ballastBytes {
		w.produce(s, []string{keys[i%len(keys)]})
	}
	w.produce(s, w.randomKeys(16))
}

// copyBacklog lets a mirror fall behind a skewed source. The quiet shards catch up first, so the mirror stores the newest
// records before older ones.
func (w *world) copyBacklog(s *stream) {
	w.stop(w.Gateway)
	w.putSkewed(s, ballastKey)
	w.start()
	w.awaitCopy(s)
}

// awaitLimit waits until a stream is within its limit, and has the ledger check what is gone. Then it removes the limit and
// trims the remaining ballast, which would slow down each later step.
func (w *world) awaitLimit(s *stream) {
	w.await(func() error {
		reads, _ := w.read(s)
		w.auditLimit(s, reads)
		large := slices.DeleteFunc(reads, func(r history.Read) bool { return !strings.HasPrefix(r.Key, ballastKey) })
		if size, most := len(large)*minBallastBytes, sizeLimit+w.limitMargin(s); size > most {
			return fmt.Errorf("%s keeps at least %d bytes, and its limit allows at most %d", s.name, size, most)
		}
		return nil
	})
	w.use("stream", "retention", s.name, "--max-size", "off", "--yes")
	s.maxBytes = 0
	w.settle() // all brokers know the last trim
	reads, _ := w.read(s)
	w.note("%d of %d records are left", len(reads), len(s.records))
	w.bookLimit(s, reads)
	w.verify(s)

	w.must(w.trim(s, nextMillisecond()))
	w.put(s, 8)
}

// limitMargin returns by how many bytes the manual lets an idle stream exceed its limit: the puts of one millisecond,
// one chunk of each shard, and one copied batch of the shard that has the ballast.
func (w *world) limitMargin(s *stream) int {
	margin := 2 * ballastBytes
	isCopiedBallast := func(r record) bool {
		return strings.HasPrefix(r.Key, ballastKey) && strings.Contains(r.Value, sourceMark)
	}
	if slices.ContainsFunc(s.records, isCopiedBallast) {
		margin += copiedBatchBytes / ballastBytes * minBallastBytes
	}
	if w.archive() == "" {
		return margin
	}
	shards, err := filepath.Glob(filepath.Join(w.archive(), "chunks", "*", fmt.Sprint(w.describe(s).ID), "*"))
	w.must(err)
	for _, dir := range shards {
		largest := 0
		for _, chunk := range w.objects(dir) {
			largest = max(largest, len(chunk))
		}
		margin += largest
	}
	return margin
}
