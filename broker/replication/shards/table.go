package shards

import "shardstream/stream"

// shardTable holds the hosted shards in pages of consecutive numbers. A lookup in a wide stream costs fewer
// cache misses than in one map of all shards. No page is empty, so expired shards take no memory.
type shardTable map[stream.ShardID]*[tablePage]*hosted

const tablePage = 16

func pageOf(id stream.ShardID) stream.ShardID {
	return stream.ShardID{Stream: id.Stream, Number: id.Number / tablePage}
}

func (t shardTable) get(id stream.ShardID) *hosted {
	if page := t[pageOf(id)]; page != nil {
		return page[id.Number%tablePage]
	}
	return nil
}

func (t shardTable) put(id stream.ShardID, s *hosted) {
	if t[pageOf(id)] == nil {
		t[pageOf(id)] = new([tablePage]*hosted)
	}
	t[pageOf(id)][id.Number%tablePage] = s
}

// remove removes a shard and returns it, or nil.
func (t shardTable) remove(id stream.ShardID) *hosted {
	s, page := t.get(id), t[pageOf(id)]
	if s == nil {
		return nil
	}
	if page[id.Number%tablePage] = nil; *page == [tablePage]*hosted{} {
		delete(t, pageOf(id))
	}
	return s
}

func (t shardTable) all() (all []*hosted) {
	for _, page := range t {
		for _, s := range page {
			if s != nil {
				all = append(all, s)
			}
		}
	}
	return all
}
