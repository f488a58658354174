package recordlog

import (
	"slices"
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// A lookup that visited the locked healthy replica would hang.
func TestLookupsVisitNoOtherReplicas(t *testing.T) {
	l := open(t, small(memfs.New()))
	healthy, second, first := create(t, l, key(0)), create(t, l, key(2)), create(t, l, key(1))
	if d := l.Corruption(); len(d) > 0 || !l.Holds(7) || l.Holds(6) || l.Holds(8) {
		t.Fatalf("damage %v, or the log holds the wrong streams", d)
	}
	for _, r := range []*Replica{second, first} {
		add(t, r, 1, 30)
		l.foundCorruption(r, []Corruption{{Key: r.key, Range: stream.OffsetRange{End: 1}}})
	}
	successor := stream.ReplicaKey{Shard: first.key.Shard, Replica: 999}
	create(t, l, successor)

	healthy.mu.Lock()
	corruption, keys := l.Corruption(), l.KeysOf(first.key.Shard)
	healthy.mu.Unlock()
	if len(corruption) != 2 || corruption[0].Key != first.key || !slices.Equal(keys, []stream.ReplicaKey{first.key, successor}) {
		t.Errorf("damage %v, keys %v", corruption, keys)
	}

	must(t, l.Drop([]stream.ReplicaKey{first.key}), l.AcceptLoss(corruption[1:]))
	if corruption, keys := l.Corruption(), l.KeysOf(first.key.Shard); len(corruption) > 0 || !slices.Equal(keys, []stream.ReplicaKey{successor}) {
		t.Errorf("after a drop: damage %v, keys %v", corruption, keys)
	}
	for r := range l.suspects.Range {
		t.Errorf("replica %s is still a suspect", r.(*Replica).key)
	}
}
