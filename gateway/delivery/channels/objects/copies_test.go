package objects

import (
	"context"
	"crypto/md5"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/internal/bucket"
)

// A cluster that went back in time, or a running copy, plans other records from the same offset.
func TestOtherRecordsUnderTheSameKey_D10(t *testing.T) {
	long := strings.Repeat("7", 200_000)
	for name, c := range map[string]struct {
		first, second []string
		expired       int // of second
	}{
		"fewer":          {[]string{"1", "2"}, []string{"1"}, 0},
		"more":           {[]string{"1"}, []string{"1", "2"}, 0},
		"the same size":  {[]string{"1", "2"}, []string{"1", "3"}, 0},
		"the end":        {[]string{"1", "2"}, []string{"2"}, 0},
		"a long record":  {[]string{long, "2"}, []string{long + "7", "2"}, 0},
		"some have gone": {[]string{"1", "2"}, []string{"1", "2", "3"}, 1},
	} {
		for _, kind := range [][3]string{{"JSON", "\n", "NONE"}, {"JSON", "\n", "GZIP"}, {"BYTE_ARRAY", "", "ZSTD"}} {
			format, end, compression := kind[0], kind[1], kind[2]
			dir := t.TempDir()
			sink, _ := newSink(dir, format, compression)
			for i := range 4 {
				round := roundOf(0, c.first...)
				if i%2 == 1 {
					round = roundOf(c.expired, c.second...)
				}
				round.Plan.Id = 1 // so that the markers show nothing
				if _, warning := deliver(t, sink, round); (warning != "") != (i%2 == 1) {
					t.Errorf("%s, %s, %s: delivery %d has the warning %q", name, format, compression, i, warning)
				}
			}
			want := []string{strings.Join(c.first, end) + end, strings.Join(c.second[c.expired:], end) + end}
			if got := contents(t, dir, "data"); !sameSet(got, want) {
				t.Errorf("%s, %s, %s: got %.40q", name, format, compression, got)
			}
		}
	}
}

// deliver makes one attempt, and returns its last warning too.
func deliver(t *testing.T, s Sink, round delivery.Round) (result delivery.Result, warning string) {
	t.Helper()
	s.Bucket.Forked.Store(false)
	round.Warn = func(_ context.Context, text string, forked bool) error {
		warning = text
		s.Bucket.Forked.Store(forked)
		return nil
	}
	result, err := s.Deliver(t.Context(), round)
	must(t, err)
	return result, warning
}

func sameSet(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func TestOtherDeadLettersUnderTheSameKey_D10(t *testing.T) {
	dir := t.TempDir()
	sink, _ := newSink(dir, "JSON", "NONE")
	for _, data := range [][]string{{"a", "1"}, {"a", "b", "c"}, {"a", "b", "c"}, {"a"}} {
		_, err := sink.Deliver(t.Context(), roundOf(0, data...))
		must(t, err)
	}
	if got := contents(t, dir, "errors"); len(got) != 2 || strings.Count(got[0]+got[1], "\n") != 3 {
		t.Errorf("got the dead letters %q", got)
	}
}

// smallS3 is a server with one bucket. A multipart upload has one part.
type smallS3 struct {
	noRead, noList, noMarkers, noConditions, ignoresConditions, randomETags bool

	// refuse returns a status other than 0 to refuse a request. For a listing, key is the prefix.
	refuse func(r *http.Request, key string) int

	mu             sync.Mutex
	objects, etags map[string]string
	part           []byte // of the unfinished upload
	refused        int    // conditional writes
	rival          string // the content that appears just before the next write
}

func (s *smallS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/lake"), "/")
	query := r.URL.Query()
	if s.refuse != nil {
		if status := s.refuse(r, key+query.Get("prefix")); status != 0 {
			w.WriteHeader(status)
			return
		}
	}
	switch {
	case query.Has("uploads") && key != "":
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
		return
	case query.Has("uploadId") && r.Method != http.MethodPost: // a part, or an abort
		s.part = body
		return
	case query.Has("uploadId"):
		body, r.Method = s.part, http.MethodPut
	}
	put, conditional := r.Method == http.MethodPut, r.Header.Get("If-None-Match") != ""
	if put && s.rival != "" {
		s.objects[key], s.rival = s.rival, ""
	}
	content, exists := s.objects[key]
	switch {
	case key == "" && s.noList, key != "" && !put && s.noRead, put && s.noMarkers && strings.Contains(key, "/"):
		w.WriteHeader(http.StatusForbidden)
	case key == "":
		fmt.Fprint(w, "<ListBucketResult>")
		for _, key := range slices.Sorted(maps.Keys(s.objects)) {
			if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, `<Contents><Key>%s</Key><Size>%d</Size><ETag>"%s"</ETag></Contents>`, key, len(s.objects[key]), s.etags[key])
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case conditional && s.noConditions:
		s.refused++
		w.WriteHeader(http.StatusNotImplemented)
	case conditional && exists && !s.ignoresConditions:
		w.WriteHeader(http.StatusPreconditionFailed)
	case put:
		s.objects[key], s.etags[key] = string(body), fmt.Sprintf("%x", md5.Sum(body))
		if s.randomETags {
			s.etags[key] = rand.Text()
		}
		w.Header().Set("ETag", s.etags[key])
		fmt.Fprintf(w, "<Result><ETag>%s</ETag></Result>", s.etags[key])
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
	case !exists:
		w.WriteHeader(http.StatusNotFound)
	default:
		fmt.Fprint(w, content)
	}
}

func (s *smallS3) sink(t *testing.T) Sink {
	sink, _ := s.sinks(t)
	return sink
}

func (s *smallS3) sinks(t *testing.T) (Sink, Letters) {
	s.objects, s.etags = make(map[string]string), make(map[string]string)
	web := httptest.NewServer(s)
	t.Cleanup(web.Close)
	server, err := bucket.NewS3(t.Context(), bucket.S3Config{Endpoint: web.URL, Region: "us-east-1", AccessKey: "a", SecretKey: "s"})
	must(t, err)
	sink, letters := newSink(t.TempDir(), "JSON", "NONE")
	sink.Bucket.Store = server.Open("lake", "")
	letters.Bucket = sink.Bucket
	sink.DeadLetters = letters.Write
	return sink, letters
}

func (s *smallS3) contents(prefix string) (all []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, content := range s.objects {
		if strings.HasPrefix(key, prefix) {
			all = append(all, content)
		}
	}
	return all
}

func TestStoresWithFewRightsOrFeatures_D10(t *testing.T) {
	for name, s := range map[string]*smallS3{
		"everything":         {},
		"list and put":       {noRead: true},
		"refused conditions": {noConditions: true},
		"ignored conditions": {ignoresConditions: true},
		"neither":            {noRead: true, noConditions: true},
		"only its own keys":  {noMarkers: true},
	} {
		t.Run(name, func(t *testing.T) {
			sink, want := s.sink(t), []string{"1\n", "22\n", "3\n"}
			for _, data := range want {
				round := roundOf(0, data, "bad")
				if result, _ := deliver(t, sink, round); (result.Marker == nil) != s.noMarkers {
					t.Errorf("got the mark %v", result.Marker)
				}
				deliver(t, sink, round)
			}
			if got, letters := s.contents("o-"), s.contents("failed-"); !sameSet(got, want) || len(letters) != 1 || s.refused > 1 {
				t.Errorf("got %q, the dead letters %q, and %d refused writes", got, letters, s.refused)
			}
		})
	}
}

// With KMS and without permission to read, only the markers tell two objects of one size apart.
func TestOpaqueETags_D10(t *testing.T) {
	s := &smallS3{noRead: true, randomETags: true}
	sink, other := s.sink(t), roundOf(0, "2")
	other.Plan.Id = 1
	for _, round := range []delivery.Round{roundOf(0, "1"), roundOf(0, "1"), other} {
		deliver(t, sink, round)
	}
	if got := s.contents("o-"); !sameSet(got, []string{"1\n", "2\n"}) {
		t.Errorf("got %q", got)
	}
}

func TestCopyWritesAtTheSameMoment_D10(t *testing.T) {
	for _, s := range []*smallS3{{rival: "2\n"}, {rival: "2\n", noRead: true, noList: true}} {
		if _, warning := deliver(t, s.sink(t), roundOf(0, "1")); !sameSet(s.contents("o-"), []string{"1\n", "2\n"}) || warning == "" {
			t.Errorf("got %q, and the warning %q", s.contents("o-"), warning)
		}
	}
}
