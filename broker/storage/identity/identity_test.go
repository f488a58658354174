package identity

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/stream"
)

func TestIdentityIsKept(t *testing.T) {
	dir := t.TempDir()
	first, err := Load(dir, "", "host-a", true)
	if err != nil || first.NodeID != "host-a" {
		t.Fatal(first, err)
	}
	again, err := Load(dir, "", "host-b", true) // the container's hostname has changed
	if err != nil || again != first {
		t.Fatal(again, err)
	}
	if _, err := Load(dir, "other", "host-b", true); err == nil || !strings.Contains(err.Error(), `belongs to node "host-a"`) {
		t.Fatal(err)
	}
}

func TestEveryFlippedBitOfTheIdentityIsFound(t *testing.T) {
	dir := t.TempDir()
	if _, err := Load(dir, "", "n", true); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "identity.json")
	good, err := os.ReadFile(path)
	must(t, err)
	want, _ := Load(dir, "", "n", true)
	for i := range len(good) * 8 {
		bad := append([]byte(nil), good...)
		bad[i/8] ^= 1 << (i % 8)
		must(t, os.WriteFile(path, bad, 0o644))
		// Changed white space does no harm, but a changed value must be found.
		if got, err := Load(dir, "", "n", true); err == nil && got != want {
			t.Fatalf("bit %d: accepted %+v", i, got)
		}
	}
}

func TestDataWithoutIdentityIsRefused(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "journal"), 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "journal", "MANIFEST"), nil, 0o644))
	if _, err := Load(dir, "", "n", true); err == nil || !strings.Contains(err.Error(), "no identity.json") {
		t.Fatal(err)
	}
}

func TestNewerFormatIsRefused(t *testing.T) {
	dir := t.TempDir()
	id := Identity{ClusterID: "c", NodeID: "n", DiskID: "d", FormatVersion: NewestFormat + 1}
	id.Checksum = id.checksum()
	text := `{"cluster_id":"c","node_id":"n","disk_id":"d","format_version":4,"checksum":"` + id.Checksum + `"}`
	must(t, os.WriteFile(filepath.Join(dir, "identity.json"), []byte(text), 0o644))
	if _, err := Load(dir, "", "n", true); err == nil || !strings.Contains(err.Error(), "run the newer version") {
		t.Fatal(err)
	}
}

func TestNameThatWasReadAsANumberStillOpens(t *testing.T) {
	for written, stored := range map[stream.NodeID]stream.NodeID{"01": "1", "010": "8", "09": "9", "1.10": "1.1"} {
		dir := t.TempDir()
		if _, err := Load(dir, stored, "", true); err != nil {
			t.Fatal(err)
		}
		if id, err := Load(dir, written, "", true); err != nil || id.NodeID != stored {
			t.Errorf("%s: got %q, %v", written, id.NodeID, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
