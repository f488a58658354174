package readers

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
)

// slowStore is an S3 server with one bucket, and as much of the API as the archive needs. It sends chunks byte by byte,
// until fast is set.
type slowStore struct {
	fast    atomic.Bool
	slowed  atomic.Bool // a download has been slow
	mu      sync.Mutex
	objects map[string][]byte
}

func (s *slowStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	s.mu.Lock()
	switch r.Method {
	case http.MethodPut:
		s.objects[key] = body
	case http.MethodDelete:
		delete(s.objects, key)
	}
	objects := maps.Clone(s.objects)
	s.mu.Unlock()

	content, exists := objects[key]
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(content)))
	switch {
	case r.Method == http.MethodPut || r.Method == http.MethodDelete:
	case key == "":
		listObjects(w, r, objects)
	case !exists:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	case r.Method == http.MethodGet && strings.Contains(key, "chunks/"):
		http.ServeContent(slowWriter{w, s, r.Context()}, r, "", time.Time{}, bytes.NewReader(content))
	default:
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	}
}

type slowWriter struct {
	http.ResponseWriter
	store *slowStore
	ctx   context.Context
}

func (w slowWriter) Write(b []byte) (int, error) {
	sent := 0
	for sent < len(b) && !w.store.fast.Load() && wait.For(w.ctx, 50*time.Millisecond) == nil {
		w.store.slowed.Store(true)
		_, _ = w.ResponseWriter.Write(b[sent : sent+1]) // the last Write returns the error
		_ = http.NewResponseController(w.ResponseWriter).Flush()
		sent++
	}
	n, err := w.ResponseWriter.Write(b[sent:])
	return sent + n, err
}

func listObjects(w http.ResponseWriter, r *http.Request, objects map[string][]byte) {
	type entry struct {
		Key          string
		Size         int
		LastModified time.Time
	}
	var result struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []entry
	}
	query := r.URL.Query()
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		if strings.HasPrefix(key, query.Get("prefix")) && key > query.Get("start-after") {
			result.Contents = append(result.Contents, entry{key, len(objects[key]), time.Now().UTC()})
		}
	}
	_ = xml.NewEncoder(w).Encode(result) // the broker notices a failure
}
