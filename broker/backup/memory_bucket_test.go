package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/internal/bucket"
)

// memory is a bucket whose objects can be computed when they are read.
type memory struct {
	mu      sync.Mutex
	objects []stored // sorted
	changes int      // the puts and deletions that succeed from now on; negative for all
	// more has read-only objects that are too many to keep. It returns the first n after a key.
	more func(prefix, after string, n int) []stored

	requests, bytes atomic.Int64 // that the S3 server has served
}

type stored struct {
	bucket.Object
	content func() []byte
}

var errInterrupted = errors.New("interrupted")

func newMemory() *memory {
	return &memory{changes: -1, more: func(string, string, int) []stored { return nil }}
}

func byKey(o stored, key string) int { return cmp.Compare(o.Key, key) }

// change replaces an object. It deletes it if replacement is empty.
func (m *memory) change(key string, replacement ...stored) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changes == 0 {
		return errInterrupted
	}
	m.changes--
	i, found := slices.BinarySearchFunc(m.objects, key, byKey)
	if found {
		m.objects = slices.Delete(m.objects, i, i+1)
	}
	m.objects = slices.Insert(m.objects, i, replacement...)
	return nil
}

func (m *memory) Put(_ context.Context, key string, content []byte) error {
	content = slices.Clone(content)
	return m.change(key, stored{bucket.Object{Key: key, Size: int64(len(content)), Modified: time.Now()}, func() []byte { return slices.Clone(content) }})
}

func (m *memory) Delete(_ context.Context, key string) error { return m.change(key) }

func (m *memory) find(prefix, after string, n int) []stored {
	found := m.more(prefix, after, n)
	m.mu.Lock()
	defer m.mu.Unlock()
	i, _ := slices.BinarySearchFunc(m.objects, max(prefix, after+"\x00"), byKey)
	for _, o := range m.objects[i:min(len(m.objects), i+n)] {
		if strings.HasPrefix(o.Key, prefix) {
			found = append(found, o)
		}
	}
	slices.SortFunc(found, func(x, y stored) int { return byKey(x, y.Key) })
	return found[:min(len(found), n)]
}

func (m *memory) Get(_ context.Context, key string) ([]byte, error) {
	if found := m.find(key, "", 1); len(found) > 0 && found[0].Key == key {
		return found[0].content(), nil
	}
	return nil, fs.ErrNotExist
}

func describeAll(found []stored) (objects []bucket.Object) {
	for _, o := range found {
		objects = append(objects, o.Object)
	}
	return objects
}

func (m *memory) List(_ context.Context, prefix string) ([]bucket.Object, error) {
	return describeAll(m.find(prefix, "", 1<<30)), nil
}

func (m *memory) ListPage(_ context.Context, prefix, after string) ([]bucket.Object, error) {
	return describeAll(m.find(prefix, after, bucket.PageSize)), nil
}

func (m *memory) ListAfter(context.Context, string, string) ([]string, error) {
	return nil, errors.ErrUnsupported
}

// overS3 returns the bucket behind an S3 server.
func (m *memory) overS3(t *testing.T) bucket.Bucket {
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	b, err := bucket.S3Config{Endpoint: server.URL, Region: "here", AccessKey: "a", SecretKey: "s"}.Open(t.Context(), "s3://b")
	must(t, err)
	return b
}

func (m *memory) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.requests.Add(1)
	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/b"), "/")
	var body []byte
	var err error
	status := http.StatusOK
	switch {
	case r.Method == http.MethodPut:
		content, _ := io.ReadAll(r.Body)
		err = m.Put(r.Context(), key, content)
	case r.Method == http.MethodDelete:
		err = m.Delete(r.Context(), key)
	case key == "":
		body = m.page(r)
	default:
		body, err = m.Get(r.Context(), key)
		var first, last int
		if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); n == 2 && err == nil {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, len(body)))
			status, body = http.StatusPartialContent, body[first:last+1]
		}
	}
	if err != nil {
		status, body = http.StatusNotFound, []byte("<Error><Code>NoSuchKey</Code></Error>")
	}
	m.bytes.Add(int64(len(body)))
	w.Header().Set("ETag", `"tag"`)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

func (m *memory) page(r *http.Request) []byte {
	q := r.URL.Query()
	n, _ := strconv.Atoi(q.Get("max-keys"))
	found := m.find(q.Get("prefix"), cmp.Or(q.Get("continuation-token"), q.Get("start-after")), n+1)
	body := []byte("<ListBucketResult>")
	if len(found) > n {
		found = found[:n]
		body = fmt.Appendf(body, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", found[n-1].Key)
	}
	for _, o := range found {
		body = fmt.Appendf(body, "<Contents><Key>%s</Key><LastModified>%s</LastModified><Size>%d</Size></Contents>",
			o.Key, o.Modified.UTC().Format(time.RFC3339), o.Size)
	}
	return append(body, "</ListBucketResult>"...)
}
