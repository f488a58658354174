package shards

import "shardstream/stream"

// shardTable holds the hosted shards by stream and number. A lookup in a wide stream costs fewer cache
// misses than in one map of all shards. The last element of each slice is not nil.
type shardTable map[stream.StreamID][]*hosted

func (t shardTable) get(id stream.ShardID) *hosted {
	if of := t[id.Stream]; uint64(id.Number) < uint64(len(of)) {
		return of[id.Number]
	}
	return nil
}

func (t shardTable) put(id stream.ShardID, s *hosted) {
	of := t[id.Stream]
	of = append(of, make([]*hosted, max(0, int(id.Number)+1-len(of)))...)
	of[id.Number], t[id.Stream] = s, of
}

// remove removes a shard and returns it, or nil.
func (t shardTable) remove(id stream.ShardID) *hosted {
	s, of := t.get(id), t[id.Stream]
	if s == nil {
		return nil
	}
	of[id.Number] = nil
	for len(of) > 0 && of[len(of)-1] == nil {
		of = of[:len(of)-1]
	}
	if t[id.Stream] = of; len(of) == 0 {
		delete(t, id.Stream)
	}
	return s
}

func (t shardTable) all() (all []*hosted) {
	for _, of := range t {
		for _, s := range of {
			if s != nil {
				all = append(all, s)
			}
		}
	}
	return all
}
