package diverged

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const records = `{"stream":"s","data":"a"}
{"stream":"s","data":"b"}
`

// saveOnto saves the records into a file with some content, and returns the new content.
func saveOnto(t *testing.T, content string) (string, error) {
	dir := t.TempDir()
	path := filepath.Join(dir, "s.jsonl")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	w, err := Open(dir, "s")
	if err == nil {
		for line := range strings.FieldsSeq(records) {
			err = errors.Join(err, w.Add([]byte(line), false))
		}
		_, errClose := w.Close()
		err = errors.Join(err, errClose)
	}
	after, errRead := os.ReadFile(path)
	return string(after), errors.Join(err, errRead)
}

func TestRetryAfterAKillAtAnyByteSavesEachRecordOnce(t *testing.T) {
	const earlier = `{"stream":"s","data":"no longer in the stream"}` + "\n"
	for cut := range len(records) + 1 {
		if got, err := saveOnto(t, earlier+records[:cut]); got != earlier+records || err != nil {
			t.Errorf("cut at %d: got %q, %v", cut, got, err)
		}
	}
}

func TestOtherFilesStayUnchanged(t *testing.T) {
	for _, content := range []string{"notes", `{"stream":"S","data":"a"}`, records[:20] + "\n" + records, strings.ReplaceAll(records, "\n", "\r")} {
		if got, err := saveOnto(t, content); got != content || err == nil {
			t.Errorf("%q has become %q, %v", content, got, err)
		}
	}
}

func TestOneCommandAtATime(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "dir")
	unlock, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()
	if _, err := Lock(dir); err == nil {
		t.Error("a second command got the directory")
	}
}

func TestTwoStreamsNeverShareAFile(t *testing.T) {
	dir := t.TempDir()
	w, err := Open(dir, "s")
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := errors.Join(w.Add([]byte("{}"), false), os.Symlink("s.jsonl", filepath.Join(dir, "alias.jsonl"))); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, "alias"); err == nil {
		t.Error("a second stream got the file while it was still empty")
	}
}
