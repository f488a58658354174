package archive

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has the layout of the bucket, and the rules that need no I/O.
//
//	archives/ID                                  the marker of an archive
//	archives/ID.TIME                             a recovered cluster uses the archive since that time
//	stamps/CLUSTER/NUMBER_TOKEN_NODE.stamp       a broker's newest stamp
//	stamps/CLUSTER/objection                     a second copy of the cluster runs
//	chunks/CLUSTER/STREAM/SHARD.ERA/HI/LO_FIRST_NAME
//
// HI and LO are the digits of the chunk's end. So keys sort by the end, one listing finds the chunk
// of an offset, and no directory becomes huge. FIRST is the arrival time of the first batch, and NAME
// comes from package chunk.
const (
	markersDir    = "archives/"
	chunksDir     = "chunks/"
	stampsDir     = "stamps/"
	objectionName = "objection"
	loDigits      = 10_000_000
	// afterAll sorts after all characters of keys.
	afterAll = "~"
)

// object is a chunk in the archive. An object without a key stands for missing chunks.
type object struct {
	chunk.Chunk
	firstMs  int64
	dir, key string
	givenUp  bool // readers skip the range if they can't read it
}

func dirOf(cluster string, id stream.ShardID, era uint32) string {
	return fmt.Sprintf("%s%s/%d/%d.%d/", chunksDir, cluster, id.Stream, id.Number, era)
}

func endKey(dir string, end uint64) string {
	return fmt.Sprintf("%s%013d/%07d", dir, end/loDigits, end%loDigits)
}

// keyAfter returns the key after which a directory lists the chunks that end after an offset.
func keyAfter(dir string, o uint64) string { return endKey(dir, o) + afterAll }

func keyOf(dir string, c chunk.Chunk, firstMs int64) string {
	return fmt.Sprintf("%s_%d_%s", endKey(dir, c.To), firstMs, c.Name())
}

// encode returns the key and the content of the chunk for the offsets [from, to).
func encode(dir string, from, to uint64, batches []stream.Batch, mayCompress bool) (key string, content []byte) {
	var firstMs int64
	if len(batches) > 0 {
		firstMs = batches[0].Arrival()
	}
	c, content := chunk.Encode(from, to, batches, mayCompress)
	return keyOf(dir, c, firstMs), content
}

// parseKeys returns the chunks among the sorted keys of a directory. A chunk without batches has no
// times in its key. It gets the time of the next chunk's first batch, so that the times never decrease.
func parseKeys(dir string, keys []string) (objects []object) {
	for _, key := range keys {
		o := object{dir: dir, key: key}
		var hi, lo uint64
		var name string
		_, err := fmt.Sscanf(strings.TrimPrefix(key, dir), "%d/%7d_%d_%s", &hi, &lo, &o.firstMs, &name)
		if c, ok := chunk.Parse(name); ok && err == nil && c.From < c.To && keyOf(dir, c, o.firstMs) == key {
			o.Chunk = c
			objects = append(objects, o)
		}
	}
	for i := len(objects) - 2; i >= 0; i-- {
		if o := &objects[i]; o.LastMs == 0 {
			o.firstMs, o.LastMs = objects[i+1].firstMs, objects[i+1].firstMs
		}
	}
	return objects
}

// covering returns a chunk that has an offset. Chunks can overlap, because a deposed leader may have
// cut them differently. Any of them will do: committed records never change within an era (T3).
// The chunk that begins last may replace a part of a damaged chunk, so covering prefers it.
func covering(objects []object, o uint64) (found object, ok bool) {
	for _, c := range objects {
		if c.From <= o && o < c.To && (!ok || c.From > found.From) {
			found, ok = c, true
		}
	}
	return found, ok
}

// pick returns the chunk that has an archived offset, or the missing chunks from there on. objects are
// the next chunks of the offset's directory. pick limits the range to the offset's span, because a
// recovery has replaced the chunk's later records. The range also ends where givenUp changes.
func pick(objects []object, dir string, sh *pb.Shard, o uint64) object {
	span, from := spanAt(sh, o)
	c, ok := covering(objects, o)
	if !ok {
		c = missingAt(objects, o, span)
	} else if c.LastMs == 0 { // neither it nor a later chunk has batches
		c.firstMs, c.LastMs = span.LastMs, span.LastMs
	}
	givenUp, until := metadata.IsLossAccepted(sh, o)
	c.dir, c.givenUp = dir, givenUp
	c.From = max(c.From, from)
	c.To = min(c.To, span.End, until)
	return c
}

// missingAt describes the chunks that are missing from an offset on. objects are the next chunks.
// The missing records arrived before the next chunk's first record (I20), so they expire no later.
func missingAt(objects []object, o uint64, span *pb.ArchiveSpan) object {
	gap := object{Chunk: chunk.Chunk{From: o, To: span.End, LastMs: span.LastMs}}
	for _, c := range objects {
		if o < c.From && c.From < gap.To {
			gap.To, gap.LastMs = c.From, cmp.Or(c.firstMs, span.LastMs)
		}
	}
	return gap
}

// garbage reports whether the metadata no longer refers to the chunk with a key below the cluster's directory. It also
// returns the chunk's directory, or "" for a key that is not a chunk's. Keys sort by the chunk's end, so if a chunk is still
// needed, all later chunks of that directory are too, and the caller can skip them.
func garbage(state *metadata.State, key string) (is bool, dir string) {
	var id stream.ShardID
	var era uint32
	var hi, lo uint64
	cluster := state.Cluster().GetId()
	if _, err := fmt.Sscanf(strings.TrimPrefix(key, chunksDir+cluster+"/"), "%d/%d.%d/%d/%7d", &id.Stream, &id.Number, &era, &hi, &lo); err != nil {
		return false, ""
	}
	dir, end := dirOf(cluster, id, era), hi*loDigits+lo
	if !strings.HasPrefix(key, endKey(dir, end)) {
		return false, ""
	}
	if state.Stream(uint64(id.Stream)) == nil {
		return uint64(id.Stream) < state.Cluster().GetNextStreamId(), dir // ids are never reused (I16)
	}
	return end <= garbageEnd(state.Shard(uint64(id.Stream), id.Number)), dir
}

// garbageEnd returns the highest offset at which a chunk of the shard can end and be garbage.
func garbageEnd(sh *pb.Shard) uint64 {
	if sh.GetState() == pb.ShardState_SHARD_STATE_EXPIRED {
		return math.MaxUint64
	}
	return sh.GetArchive().GetStart()
}

// markerOf returns the key of the marker that a cluster needs in its bucket.
func markerOf(c *pb.ClusterInfo) string { return markersDir + c.GetArchive().GetId() }

// ownershipKey returns the key by which a recovered cluster takes ownership of the archive. Later clusters have greater keys.
func ownershipKey(c *pb.ClusterInfo) string {
	return fmt.Sprintf("%s.%015d", markerOf(c), c.GetRefoundedMs())
}

func stampKey(cluster string, s *pb.ArchiveStamp) string {
	return fmt.Sprintf("%s%s/%d_%016x_%s.stamp", stampsDir, cluster, s.Number, s.Token, url.QueryEscape(s.NodeId))
}

// parseStamp returns the stamp with a key, and its cluster. The cluster is empty for any other key.
func parseStamp(key string) (cluster string, s *pb.ArchiveStamp) {
	cluster, name, _ := strings.Cut(strings.TrimPrefix(key, stampsDir), "/")
	s = new(pb.ArchiveStamp)
	parts := strings.SplitN(strings.TrimSuffix(name, ".stamp"), "_", 3)
	if len(parts) == 3 { // after an error, the stamp has another key
		s.Number, _ = strconv.ParseUint(parts[0], 10, 64)
		s.Token, _ = strconv.ParseUint(parts[1], 16, 64)
		s.NodeId, _ = url.QueryUnescape(parts[2])
	}
	if stampKey(cluster, s) != key {
		return "", nil
	}
	return cluster, s
}
