package broker

import (
	"testing"

	"shardstream/broker/storage/identity"
)

func TestStartRaisesTheFormat(t *testing.T) {
	dir := t.TempDir()
	id := identity.Identity{ClusterID: "c", NodeID: "test", DiskID: "disk-one", FormatVersion: 1}
	must(t, id.Save(dir))
	defer closeBroker(t, open(t, dir))
	if id, err := identity.Load(dir, "", "", true); err != nil || id.FormatVersion != identity.NewestFormat {
		t.Errorf("format %d, want %d: %v", id.FormatVersion, identity.NewestFormat, err)
	}
}
