package deployment

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestExtraFiles(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	if b := generate(t, dir); len(b.Files) != len(owners) {
		t.Fatal("an earlier release would refuse a plain bundle")
	}
	for _, name := range []string{"misplaced", "broker/a~", "broker/.a.swp", "broker/#a#", "broker/a.bak", "broker/.git/config"} {
		write(t, filepath.Join(dir, filesDir, name), "secret")
	}
	must(t, os.Symlink("../misplaced", filepath.Join(dir, "files/broker/link")))
	b := edit(t, dir, "files/gateway/schemas/empty.json", "")
	if len(b.Files) != len(owners)+2 || string(b.Files["files/broker/link"]) != "secret" {
		t.Fatalf("got %d files", len(b.Files))
	}
	write(t, m.path("files/broker/by-hand"), "kept")
	m.accept(b)

	// A server keeps its files while it runs with its previous settings.
	must(t, os.RemoveAll(filepath.Join(dir, filesDir)))
	b = edit(t, dir, settingsFile, strings.Replace(initialSettings, "\nbroker:", "\nbroker:\n  acknowledge: two", 1))
	expect(t, m.accept(b).Removed, m.path("files/gateway/schemas/empty.json"))
	must(t, m.Start(t.Context(), brokerUnit))
	expect(t, m.accept(b).Removed, m.path("files/broker/link"))
	if files := m.files(); files[m.path("files/broker/link.replaced")] != "secret" || files[m.path("files/broker/by-hand")] != "kept" {
		t.Error("a file is lost")
	}
}

func TestOverwriteKeepsEachCopy(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	old := generate(t, dir)
	for _, keys := range []string{otherKey, noKeys} {
		m.Overwrite = false
		m.accept(edit(t, dir, keysFile, keys))
		m.refuse(old, m.path(bundledKeys))
		m.Overwrite = true
		m.accept(old)
	}
	files, saved := m.files(), m.path(bundledKeys)+".replaced"
	expect(t, []string{files[saved], files[saved+".2"]}, noKeys, otherKey) // a script for 1.3.0 finds the latest copy
}

func TestEnvironmentFile(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeffA=b/c+=\r\n":        "A=b/c+=",
		"# note\r export A = b \r": "A=b",
		"A=b#c # note":             "A=b#c",
		`A='$b \ "c"' # note`:      `A=$b \ "c"`,
		`A="b \"c\" \$ \n"`:        `A=b "c" $ \n`,
		"A=":                       "A=",
	} {
		normal, err := normalizeEnvironment([]byte(text))
		must(t, err)
		expect(t, parseEnvironment(string(normal)), want)
	}
	for _, text := range []string{
		"secret", "A: secret", "A=$secret", `A="secret`, "A=secret B=c", "A=“secret”", "A=secret\u200b", "SHARDSTREAM_NODE_ID=a", "SHARDSTREAM_DATA_DIR=/a",
	} {
		if _, err := normalizeEnvironment([]byte(text)); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func expect(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBackupProfileHasNoAccessKey(t *testing.T) {
	dir := t.TempDir()
	generate(t, dir)
	profile, err := os.ReadFile(filepath.Join(dir, backupProfileFile))
	must(t, err)
	if !strings.Contains(string(profile), "broker = 10.0.0.1:7070") || strings.Contains(string(profile), "access_key") {
		t.Errorf("the profile is %s", profile)
	}
}

func TestFailedWriteIsNotReported(t *testing.T) {
	m := newMachine(t)
	must(t, os.MkdirAll(m.path("occupied/file"), 0o755))
	var result Result
	if err := m.write(change{name: "occupied"}, &result); err == nil {
		t.Fatal("a directory was replaced")
	}
	expect(t, result.Written)
}
