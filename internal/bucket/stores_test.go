package bucket

import (
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"shardstream/test/harness/testkit"
)

func refuse(status int, code, message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
	}
}

func TestEndpointMistakesAreNamed(t *testing.T) {
	for _, c := range []struct {
		endpoint string
		serve    http.HandlerFunc
		want     string
	}{
		{"http://HOST/lake/", refuse(404, "NoSuchKey", "no"), "without the bucket's name"},
		{"HOST", nil, "not a valid URI"},
		{"s3://HOST", nil, "was not a valid URI"},
		{"http://HOST", func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, "<!doctype html><html><meta charset=x></html>")
		}, "the store's S3 API"},
		{"https://HOST", nil, "HTTP response to HTTPS client"},
		{"http://HOST", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "this is an HTTPS server", 400) }, "URL of the store's S3 API"},
	} {
		t.Run(c.want, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(c.serve)
			defer server.Close()
			endpoint := strings.Replace(c.endpoint, "HOST", server.Listener.Addr().String(), 1)
			_, err := newS3Server(t, endpoint, "s").Open("lake", "").List(t.Context(), "a/")
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %v", c.endpoint, err)
			}
		})
	}
}

func TestGoogleRefusesToDeleteAMissingObject(t *testing.T) {
	for code, fails := range map[string]bool{"NoSuchKey": false, "NoSuchBucket": true} {
		if err := openAt(t, S3Config{}, "", refuse(404, code, "no")).Delete(t.Context(), "k"); (err != nil) != fails {
			t.Errorf("%s: got %v", code, err)
		}
	}
}

// uploadStarted is a valid response to both the start and the completion of a multipart upload.
const uploadStarted = "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>"

func TestOnlyAnETagConfirmsAnUpload_D3(t *testing.T) {
	for name, write := range map[string]func(Store) error{
		"archive or backup": func(s Store) error { return s.Put(t.Context(), "k", []byte("x")) },
		"small object":      func(s Store) error { return upload(t, s, "k", []byte("x"), Options{}, false) },
		"multipart":         func(s Store) error { return upload(t, s, "k", make([]byte, PartSize+1), Options{}, false) },
	} {
		for _, body := range []string{"", `<?xml version="1.0"?>   `, "<CompleteMultipartUploadResult/>"} {
			for _, unconfirmed := range []int32{1, 1000} {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					var tries atomic.Int32
					server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						io.Copy(io.Discard, r.Body)
						query := r.URL.Query()
						stores := r.Method == http.MethodPut && !query.Has("uploadId") || r.Method == http.MethodPost && query.Has("uploadId")
						if stores && tries.Add(1) <= unconfirmed {
							io.WriteString(w, body)
							return
						}
						w.Header().Set("ETag", "1")
						io.WriteString(w, uploadStarted)
					}))
					defer server.Close()
					err := write(newS3Server(t, server.URL, "s").Open("lake", ""))
					if confirmed := tries.Load() > unconfirmed; tries.Load() < 2 || confirmed != (err == nil) || IsPermanent(err) {
						t.Errorf("%d responses %q: got %v after %d tries", unconfirmed, body, err, tries.Load())
					}
				})
			}
		}
	}
}

// R2 refuses a body with a second checksum.
func TestUploadsHaveOnlyMD5_D3(t *testing.T) {
	for _, size := range []int{1, PartSize + 1} {
		s := openAt(t, S3Config{}, "", func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			if r.Method == http.MethodPut && (r.Header.Get("Content-MD5") == "" || r.Header.Get("X-Amz-Checksum-Crc32c") != "") {
				refuse(400, "InvalidRequest", "no")(w, r)
			} else if r.Method == http.MethodPost {
				io.WriteString(w, uploadStarted)
			}
		})
		testkit.Must(t, upload(t, s, "k", make([]byte, size), Options{}, false))
	}
}

func TestETagsOfMultipartUploadsAreTestedApart(t *testing.T) {
	sum := md5.Sum([]byte("\n"))
	for etag, want := range map[string]bool{fmt.Sprintf("%x-1", md5.Sum(sum[:])): true, "opaque": false} {
		s := openAt(t, S3Config{}, "", func(w http.ResponseWriter, r *http.Request) {
			switch r.Method {
			case http.MethodHead:
				w.Header().Set("ETag", etag)
				w.Header().Set("Content-Length", "1")
			case http.MethodPost:
				io.WriteString(w, uploadStarted)
			}
		})
		if got, err := HasPredictableETags(t.Context(), s, "k", Options{}, PartSize+1); got != want || err != nil {
			t.Errorf("%s: got %v, %v", etag, got, err)
		}
	}
}
