package bucket

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

func TestDirectoryFollowsNoLinkOutOfItsBucket(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	s, other := Directory(dir).Open("b", ""), Directory(dir).Open("other", "")
	testkit.Must(t, s.Put(ctx, "own", nil), other.Put(ctx, "k", []byte("private")))
	testkit.Must(t, os.Symlink("../other", filepath.Join(dir, "b/relative")))
	testkit.Must(t, os.Symlink(filepath.Join(dir, "other"), filepath.Join(dir, "b/absolute")))

	errorOf := func(_ any, err error) error { return err }
	for _, prefix := range []string{"relative/", "absolute/", "../other/"} {
		for call, err := range map[string]error{
			"Get":          errorOf(s.Get(ctx, prefix+"k")),
			"Head":         errorOf(s.Head(ctx, prefix+"k")),
			"Find":         errorOf(Find(ctx, s, prefix+"k")),
			"Read":         errorOf(Read(ctx, s, prefix+"k")),
			"List":         errorOf(s.List(ctx, prefix)),
			"ListAfter":    errorOf(s.ListAfter(ctx, prefix, "")),
			"ListPage":     errorOf(s.ListPage(ctx, prefix, "")),
			"Try":          Try(ctx, s, Trial{Key: prefix + "test", Unseen: true}),
			"Put":          s.Put(ctx, prefix+"k", nil),
			"a nested Put": s.Put(ctx, prefix+"new/k", nil),
			"Commit":       upload(t, s, prefix+"new", nil, Options{}, false),
			"Delete":       s.Delete(ctx, prefix+"k"),
		} {
			if !errors.Is(err, fs.ErrPermission) || LacksConditions(err) || !strings.Contains(err.Error(), "leaves its bucket") {
				t.Errorf("%s in %s: %v", call, prefix, err)
			}
		}
	}
	content, _ := other.Get(ctx, "k")
	if entries, _ := os.ReadDir(filepath.Join(dir, "other")); len(entries) != 1 || string(content) != "private" {
		t.Errorf("the other bucket has %v, and its object is %q", entries, content)
	}
}

func TestDirectoryAndBucketMayBeLinks(t *testing.T) {
	dir, target := filepath.Join(t.TempDir(), "link"), t.TempDir()
	testkit.Must(t, os.Symlink(t.TempDir(), dir), os.Symlink(target, filepath.Join(dir, "b")))
	s := Directory(dir).Open("b", "")
	testkit.Must(t, s.Put(t.Context(), "a/k", []byte("x")), os.Symlink("a", filepath.Join(target, "inner")))

	if content, err := s.Get(t.Context(), "inner/k"); string(content) != "x" {
		t.Errorf("got %q, %v", content, err)
	}
}

// Renames stand for a volume that is unmounted, and then mounted again.
func TestDirectoryUsesWhatIsMountedNow(t *testing.T) {
	dir, ctx := filepath.Join(t.TempDir(), "mount"), t.Context()
	s := Directory(dir).Open("b", "")
	testkit.Must(t, s.Put(ctx, "a/k", []byte("x")), os.Rename(dir, dir+".away"))

	if _, err := s.Get(ctx, "a/k"); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), dir) {
		t.Errorf("Get without the volume: %v", err)
	}
	if keys, err := s.ListAfter(ctx, "a/", ""); len(keys) > 0 || err != nil {
		t.Errorf("ListAfter without the volume: %v, %v", keys, err)
	}
	testkit.Must(t, s.Delete(ctx, "a/k"), os.Rename(dir+".away", dir))
	if content, err := s.Get(ctx, "a/k"); string(content) != "x" {
		t.Errorf("Get with the volume: %q, %v", content, err)
	}
}
