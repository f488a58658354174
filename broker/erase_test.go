package broker

import (
	"strings"
	"testing"

	"shardstream/broker/storage/datadir"
)

// TestEraseSurvivesAKill ends an erasing start at each of its durable steps.
func TestEraseSurvivesAKill(t *testing.T) {
	defer datadir.OnDurableStep.Store(nil)
	dir, lazy := t.TempDir(), func(c *Config) { c.LazyJournal = true }
	b := open(t, dir, lazy)
	for last, killed := 1, true; killed; last++ {
		s := streamNamed(t, b, "s", 1)
		if last != 2 { // the first kill leaves the record
			put(t, b, s, 0, "old")
		}
		cluster := b.identity.ClusterID
		closeBroker(t, b)

		steps := 0
		datadir.OnDurableStep.Store(new(func(path string) error {
			if strings.HasPrefix(path, dir) {
				if steps++; steps == last {
					return errKilledThere
				}
			}
			return nil
		}))
		erased, err := Open(t.Context(), Config{DataDir: dir, Lone: true, Erase: true, Account: "111122223333", LazyJournal: true, DiskReserve: 1})
		datadir.OnDurableStep.Store(nil)
		if killed = steps >= last; !killed {
			must(t, err)
			closeBroker(t, erased)
		}

		b = open(t, dir, lazy)
		if last == 1 {
			awaitRead(t, b, s, 0, "[old]")
		} else if state := b.meta.State(); state.StreamByName("s") != nil || len(b.records.Replicas()) > 0 || b.identity.ClusterID == cluster || b.NodeID() != "test" {
			t.Errorf("killed at step %d: node %s of cluster %s has %d replicas", last, b.NodeID(), b.identity.ClusterID, len(b.records.Replicas()))
		} else if b.Account() != "111122223333" {
			t.Errorf("killed at step %d: the account is %s", last, b.Account())
		}
	}
	closeBroker(t, b)
}
