package bucket

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"shardstream/internal/foreign"
	"shardstream/test/harness/lake"
)

func newS3Server(t *testing.T, url, secret string) Server {
	s, err := NewS3(t.Context(), S3Config{Endpoint: url, AccessKey: lake.AccessKey, SecretKey: secret})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func upload(t *testing.T, s Store, key string, content []byte, o Options, replace bool) error {
	u := s.Upload(t.Context(), key, o)
	defer u.Close()
	_, err := u.Write(content)
	return errors.Join(err, u.Commit(replace))
}

// checkUploads leaves one upload of each key unfinished, as a killed process does.
func checkUploads(t *testing.T, s Store) {
	ctx := t.Context()
	for key, size := range map[string]int{"a/small": 5, "a/one=part": PartSize, "a/large": 2*PartSize + 1} {
		first, second := make([]byte, size), make([]byte, size)
		rand.Read(first)
		if _, err := s.Upload(ctx, key, Options{}).Write(first); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Head(ctx, key); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s before its commit: %v", key, err)
		}
		for _, c := range []struct {
			content, want []byte
			replace       bool
			err           error
		}{{first, first, false, nil}, {second, first, false, fs.ErrExist}, {second, second, true, nil}} {
			err := upload(t, s, key, c.content, Options{}, c.replace)
			if c.err != nil && errors.As(err, new(*net.OpError)) {
				err = c.err // versitygw refuses early, and may reset the connection before the client has read its answer
			}
			got, _ := s.Get(ctx, key)
			if head, _ := s.Head(ctx, key); !errors.Is(err, c.err) || !bytes.Equal(got, c.want) || head.Size != int64(size) {
				t.Errorf("%s: got %v and %d bytes, want %v", key, err, len(got), c.err)
			}
		}
	}
	if list, err := s.List(ctx, "a/"); len(list) != 3 || err != nil {
		t.Errorf("got %v, %v", list, err)
	}
}

func TestUploadsToDirectory(t *testing.T) {
	dir := t.TempDir()
	s := Directory(dir).Open("b", "")
	checkUploads(t, s)
	if err := upload(t, s, "a/../../out", nil, Options{}, true); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a key left its bucket: %v", err)
	}
	if all, _ := filepath.Glob(dir + "/b/*"); len(all) != 1 {
		t.Errorf("the bucket has %v", all)
	}
}

func TestLakeUploads(t *testing.T) {
	url := lake.StartS3(t, "data").URL
	s := newS3Server(t, url, lake.SecretKey).Open("data", "")
	checkUploads(t, s)
	if left, err := s.(*s3Bucket).client.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: new("data")}); err != nil || len(left.Uploads) > 0 {
		t.Errorf("unfinished uploads: %v, %v", left, err)
	}
	for store, want := range map[Store]error{
		s: nil,
		newS3Server(t, url, lake.SecretKey).Open("none", ""):             fs.ErrNotExist,
		newS3Server(t, url, "wrong").Open("data", ""):                    fs.ErrPermission,
		newS3Server(t, url, lake.SecretKey).Open("data", "111111111111"): fs.ErrPermission,
	} {
		if err := Try(t.Context(), store, Trial{Key: "test", List: true, Get: true, Delete: true, Multipart: true}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestMissingCredentialsAreNamed(t *testing.T) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	b, err := S3Config{Endpoint: "http://127.0.0.1:1", Flags: "--s3-"}.Open(t.Context(), "s3://b")
	if err == nil {
		_, err = b.Get(t.Context(), "k")
	}
	if err == nil || !strings.Contains(err.Error(), "set AWS_ACCESS_KEY_ID") {
		t.Errorf("got %v", err)
	}
}

func TestUploadSendsItsOptions(t *testing.T) {
	headers := make(chan http.Header, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		headers <- r.Header
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, "<Error><Code>AccessDenied</Code><Message>no</Message></Error>")
	}))
	defer server.Close()
	s := newS3Server(t, server.URL, "secret").Open("b", "123456789012")
	for _, size := range []int{1, PartSize + 1} {
		err := upload(t, s, "k", make([]byte, size), Options{StorageClass: "GLACIER_IR", KMSKey: "key", Metadata: map[string]string{"a": "b"}}, true)
		if !errors.Is(err, fs.ErrPermission) || !strings.HasPrefix(foreign.Reveal(err), "can't write s3://b/k: AccessDenied: no") {
			t.Errorf("got %v", err)
		}
		got := <-headers
		for name, want := range map[string]string{
			"Storage-Class": "GLACIER_IR", "Server-Side-Encryption": "aws:kms", "Server-Side-Encryption-Aws-Kms-Key-Id": "key", "Meta-A": "b", "Expected-Bucket-Owner": "123456789012",
		} {
			if got.Get("X-Amz-"+name) != want {
				t.Errorf("%d bytes: %s is %q", size, name, got.Get("X-Amz-"+name))
			}
		}
		if size == 1 && got.Get("Content-MD5") == "" {
			t.Error("the store can't check the body (D3)")
		}
	}
}

// Whoever may write to a table chooses the files that a gateway reads (D8).
func TestStoreRefusesToGetHugeObject(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 64<<20+1)) }))
	defer server.Close()
	if got, err := newS3Server(t, server.URL, "secret").Open("b", "").Get(t.Context(), "k"); err == nil {
		t.Errorf("got %d bytes", len(got))
	}
}
