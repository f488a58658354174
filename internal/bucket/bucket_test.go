package bucket

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

// TestBuckets checks a directory. It also checks an S3 server if SHARDSTREAM_S3 is s3://BUCKET and
// AWS's variables name the server and its keys. `make test-long ONLY=disasters` starts such a server.
func TestBuckets(t *testing.T) {
	for name, location := range map[string]string{"directory": t.TempDir(), "s3": os.Getenv("SHARDSTREAM_S3")} {
		t.Run(name, func(t *testing.T) {
			if location == "" {
				t.Skip("SHARDSTREAM_S3 is not set")
			}
			ctx := t.Context()
			b, err := S3Config{}.Open(ctx, location+"/"+rand.Text())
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
				got, err := b.ListPage(ctx, "a/", after)
				if err != nil || !slices.EqualFunc(got, want, func(o Object, key string) bool { return o.Key == key && o.Size == int64(len(key)) }) {
					t.Errorf("after %q: got the page %v, %v; want %v", after, got, err, want)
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

func TestColdObjectsAreRefused(t *testing.T) {
	classes := map[string]string{"warm": "STANDARD", "glacier": "GLACIER", "tiered": "INTELLIGENT_TIERING", "disabled": "STANDARD"}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refuse := func(status int, code string) {
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
		}
		switch name := path.Base(r.URL.Path); {
		case name == "b":
			fmt.Fprint(w, "<ListBucketResult>")
			for name, class := range classes {
				fmt.Fprintf(w, "<Contents><Key>a/%s</Key><Size>5</Size><StorageClass>%s</StorageClass></Contents>", name, class)
			}
			fmt.Fprint(w, "</ListBucketResult>")
		case name == "tiered" && r.Method == http.MethodHead:
			w.Header().Set("X-Amz-Archive-Status", "ARCHIVE_ACCESS")
		case name == "glacier":
			refuse(http.StatusForbidden, coldCode)
		case name == "disabled":
			refuse(http.StatusBadRequest, "KMS.DisabledException")
		case r.Header.Get("Range") != "bytes=0-0":
			t.Errorf("%s %s downloads the object", r.Method, name)
		}
	}))
	defer server.Close()
	b := newS3Server(t, server.URL, "secret").Open("b", "")
	objects, err := b.List(t.Context(), "a/")
	if err != nil || len(objects) != len(classes) {
		t.Fatalf("got %v, %v", objects, err)
	}
	for _, o := range objects {
		err := Probe(t.Context(), b, o)
		if o.Cold() != (o.Key == "a/glacier") || Refused(err) == (o.Key == "a/warm") || o.Cold() && !strings.Contains(err.Error(), "thaw it") {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

func TestDeleteLeavesNoEmptyDirectories(t *testing.T) {
	d, ctx := Dir(t.TempDir()), t.Context()
	expect := func(dir, want string) {
		t.Helper()
		if entries, err := os.ReadDir(d.path(dir)); err != nil || fmt.Sprint(entries) != want {
			t.Errorf("%q has %v, %v; want %s", dir, entries, err, want)
		}
	}
	testkit.Must(t, d.Put(ctx, "a/b/c/1", nil), d.Put(ctx, "a/d/2", nil), d.Delete(ctx, "a/b/c/1"))
	expect("a", "[d d/]")
	testkit.Must(t, d.Delete(ctx, "a/d/2"))
	expect("", "[]")
	testkit.Must(t, os.Symlink(t.TempDir(), d.path("link")), d.Put(ctx, "link/3", nil), d.Delete(ctx, "link/3"))
	expect("", "[L link]")
}
