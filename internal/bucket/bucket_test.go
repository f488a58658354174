package bucket

import (
	"bytes"
	"crypto/rand"
	"os"
	"slices"
	"testing"
)

// TestBuckets checks a directory. It also checks an S3 server if SHARDSTREAM_S3 is s3://BUCKET and
// AWS's variables name the server and its keys. `make test-disasters` starts such a server.
func TestBuckets(t *testing.T) {
	for name, location := range map[string]string{"directory": t.TempDir(), "s3": os.Getenv("SHARDSTREAM_S3")} {
		t.Run(name, func(t *testing.T) {
			if location == "" {
				t.Skip("SHARDSTREAM_S3 is not set")
			}
			ctx := t.Context()
			b, err := Open(ctx, location+"/"+rand.Text(), "")
			if err != nil {
				t.Fatal(err)
			}
			lists := func(want int) {
				t.Helper()
				got, err := b.List(ctx, "a/")
				if err != nil || len(got) != want || want > 0 && (got[0].Key != "a/b/c" || got[0].Size != 5 || got[0].Modified.IsZero()) {
					t.Errorf("got %v, %v; want %d objects", got, err, want)
				}
			}
			lists(0)
			for _, key := range []string{"a/b/c", "a/d", "ab/e"} {
				if err := b.Put(ctx, key, []byte(key)); err != nil {
					t.Fatal(err)
				}
			}
			lists(2)
			for after, want := range map[string][]string{"": {"a/b/c", "a/d"}, "a/b/": {"a/b/c", "a/d"}, "a/b/b~": {"a/b/c", "a/d"}, "a/b/c": {"a/d"}, "a/b/~": {"a/d"}, "a/a/x": {"a/b/c", "a/d"}, "a/d": nil} {
				if got, err := b.ListAfter(ctx, "a/", after); err != nil || !slices.Equal(got, want) {
					t.Errorf("after %q: got %v, %v; want %v", after, got, err, want)
				}
			}
			for range 2 {
				if err := b.Delete(ctx, "a/d"); err != nil {
					t.Error(err)
				}
			}
			lists(1)
			if got, err := b.Get(ctx, "a/b/c"); err != nil || !bytes.Equal(got, []byte("a/b/c")) {
				t.Errorf("got %q, %v", got, err)
			}
			if _, err := b.Get(ctx, "a/d"); err == nil {
				t.Error("a deleted object can be read")
			}
		})
	}
}
