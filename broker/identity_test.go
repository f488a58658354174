package broker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"shardstream/broker/datadir"
	"shardstream/stream"
)

func TestIdentityIsKept(t *testing.T) {
	dir := t.TempDir()
	first, err := loadIdentity(dir, "", "host-a", true)
	if err != nil || first.NodeID != "host-a" {
		t.Fatal(first, err)
	}
	again, err := loadIdentity(dir, "", "host-b", true) // the container's hostname has changed
	if err != nil || again != first {
		t.Fatal(again, err)
	}
	if _, err := loadIdentity(dir, "other", "host-b", true); err == nil || !strings.Contains(err.Error(), `belongs to node "host-a"`) {
		t.Fatal(err)
	}
}

func TestEveryFlippedBitOfTheIdentityIsFound(t *testing.T) {
	dir := t.TempDir()
	if _, err := loadIdentity(dir, "", "n", true); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "identity.json")
	good, err := os.ReadFile(path)
	must(t, err)
	want, _ := loadIdentity(dir, "", "n", true)
	for i := range len(good) * 8 {
		bad := append([]byte(nil), good...)
		bad[i/8] ^= 1 << (i % 8)
		must(t, os.WriteFile(path, bad, 0o644))
		// Changed white space does no harm, but a changed value must be found.
		if got, err := loadIdentity(dir, "", "n", true); err == nil && got != want {
			t.Fatalf("bit %d: accepted %+v", i, got)
		}
	}
}

func TestDataWithoutIdentityIsRefused(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "journal"), 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "journal", "MANIFEST"), nil, 0o644))
	if _, err := loadIdentity(dir, "", "n", true); err == nil || !strings.Contains(err.Error(), "no identity.json") {
		t.Fatal(err)
	}
}

func TestNewerFormatIsRefused(t *testing.T) {
	dir := t.TempDir()
	id := identity{ClusterID: "c", NodeID: "n", DiskID: "d", FormatVersion: formatVersion + 1}
	id.Checksum = id.checksum()
	text := `{"cluster_id":"c","node_id":"n","disk_id":"d","format_version":3,"checksum":"` + id.Checksum + `"}`
	must(t, os.WriteFile(filepath.Join(dir, "identity.json"), []byte(text), 0o644))
	if _, err := loadIdentity(dir, "", "n", true); err == nil || !strings.Contains(err.Error(), "run the newer version") {
		t.Fatal(err)
	}
}

func TestFormatRisesBeforeTheFirstCompressedBatch(t *testing.T) {
	dir := t.TempDir()
	id := identity{ClusterID: "c", NodeID: "test", DiskID: "disk-one", FormatVersion: plainFormat}
	must(t, id.save(dir))
	b := open(t, dir)
	defer closeBroker(t, b)
	s := streamNamed(t, b, "orders", 1)
	awaitServed(t, b, s)
	for i, want := range []int{plainFormat, formatVersion} {
		mustStore(t, send(t, b, s, byte(3+i), 0, 0, 200, 100, false), uint64(200*i)) // plain, then S2
		if id, err := loadIdentity(dir, "", "", true); err != nil || id.FormatVersion != want {
			t.Errorf("format %d, want %d: %v", id.FormatVersion, want, err)
		}
	}
}

func TestSecondProcessIsRefused(t *testing.T) {
	dir := t.TempDir()
	locked, err := datadir.Lock(dir)
	must(t, err)
	if _, err := datadir.Lock(dir); err == nil || !strings.Contains(err.Error(), "in use by another shardstream") {
		t.Fatal(err)
	}
	must(t, locked.Close())
	locked, err = datadir.Lock(dir)
	must(t, err)
	locked.Close()
}

// TestMakeDirDurably creates directories, accepts existing ones, and refuses files.
// test/chaos/powerfs checks that the directories survive a power loss.
func TestMakeDirDurably(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	for range 2 {
		must(t, makeDirDurably(dir))
	}
	file := filepath.Join(dir, "file")
	must(t, os.WriteFile(file, nil, 0o600))
	for _, name := range []string{file, filepath.Join(file, "below")} {
		if err := makeDirDurably(name); !errors.Is(err, syscall.ENOTDIR) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNameThatWasReadAsANumberStillOpens(t *testing.T) {
	for written, stored := range map[stream.NodeID]stream.NodeID{"01": "1", "010": "8", "09": "9", "1.10": "1.1"} {
		dir := t.TempDir()
		if _, err := loadIdentity(dir, stored, "", true); err != nil {
			t.Fatal(err)
		}
		if id, err := loadIdentity(dir, written, "", true); err != nil || id.NodeID != stored {
			t.Errorf("%s: got %q, %v", written, id.NodeID, err)
		}
	}
}
