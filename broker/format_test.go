package broker

import (
	"testing"

	"shardstream/broker/identity"
)

func TestFormatRisesBeforeTheFirstCompressedBatch(t *testing.T) {
	dir := t.TempDir()
	id := identity.Identity{ClusterID: "c", NodeID: "test", DiskID: "disk-one", FormatVersion: identity.PlainFormat}
	must(t, id.Save(dir))
	b := open(t, dir)
	defer closeBroker(t, b)
	s := streamNamed(t, b, "orders", 1)
	awaitServed(t, b, s)
	for i, want := range []int{identity.PlainFormat, identity.NewestFormat} {
		mustStore(t, send(t, b, s, byte(3+i), 0, 0, 200, 100, false), uint64(200*i)) // plain, then S2
		if id, err := identity.Load(dir, "", "", true); err != nil || id.FormatVersion != want {
			t.Errorf("format %d, want %d: %v", id.FormatVersion, want, err)
		}
	}
}
