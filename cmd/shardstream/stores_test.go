package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestBothVariablesNameTheEndpoint(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/fallback") {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer store.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", store.URL+"/fallback") // so that a failure does not call AWS
	t.Setenv("AWS_ACCESS_KEY_ID", "a")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	for _, variable := range []string{"SHARDSTREAM_S3_ENDPOINT", "SHARDSTREAM_S_3_ENDPOINT"} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, store.URL)
			if status, _, stderr := runCLI(t, "", "restore", "s3://b/p", "--list"); status != exitFailure || !strings.Contains(stderr, "need s3:ListBucket") {
				t.Errorf("got the status %d and %q", status, stderr)
			}
		})
	}
}
