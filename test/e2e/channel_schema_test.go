package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"shardstream/test/harness/proctest"
)

// tableServer is an object store, and a catalog with room for one table. It suits one writer.
type tableServer struct {
	mu         sync.Mutex
	objects    map[string][]byte
	schemas    []map[string]any
	spec       any
	snapshots  []map[string]any
	properties map[string]string // nil until the table exists
}

func (s *tableServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	content, exists := s.objects[r.URL.Path]
	w.Header().Set("ETag", "1")
	w.Header().Set("X-Amz-Checksum-Crc32c", r.Header.Get("X-Amz-Checksum-Crc32c"))
	switch {
	case strings.HasPrefix(r.URL.Path, "/v1/"):
		s.serveCatalog(w, r, body)
	case r.Method == http.MethodPut:
		s.objects[r.URL.Path] = body
	case r.Method == http.MethodPost || r.Method == http.MethodDelete || r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>")
	case exists:
		_, _ = w.Write(content)
	default:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	}
}

func (s *tableServer) serveCatalog(w http.ResponseWriter, r *http.Request, body []byte) {
	var request struct {
		Stage      bool `json:"stage-create"`
		Spec       any  `json:"partition-spec"`
		Schema     map[string]any
		Properties map[string]string
		Updates    []struct {
			Schema, Snapshot map[string]any
			Updates          map[string]string
		}
	}
	decoder := json.NewDecoder(strings.NewReader(string(body)))
	decoder.UseNumber()
	_ = decoder.Decode(&request) // a GET has no body
	switch {
	case r.URL.Path == "/v1/config":
	case request.Stage:
		http.Error(w, "{}", http.StatusNotImplemented)
		return
	case request.Schema != nil:
		s.schemas, s.spec, s.properties = []map[string]any{request.Schema}, request.Spec, request.Properties
	case s.properties == nil:
		http.Error(w, `{"error":{"type":"NoSuchTableException"}}`, http.StatusNotFound)
		return
	}
	for _, u := range request.Updates {
		maps.Copy(s.properties, u.Updates)
		if u.Schema != nil {
			u.Schema["schema-id"] = len(s.schemas)
			s.schemas = append(s.schemas, u.Schema)
		}
		if u.Snapshot != nil {
			s.snapshots = append(s.snapshots, u.Snapshot)
		}
	}
	table := map[string]any{
		"format-version": 2, "location": "s3://lake/table", "properties": s.properties, "partition-specs": []any{s.spec},
		"schemas": s.schemas, "current-schema-id": len(s.schemas) - 1, "last-column-id": 100 * len(s.schemas),
		"snapshots": s.snapshots, "last-sequence-number": len(s.snapshots),
	}
	if len(s.snapshots) > 0 {
		table["current-snapshot-id"] = s.snapshots[len(s.snapshots)-1]["snapshot-id"]
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"metadata": table})
}

// has reports whether any object or schema contains a text.
func (s *tableServer) has(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(fmt.Sprintf("%s %v", s.objects, s.schemas), text)
}

func TestTableFollowsItsProducers(t *testing.T) {
	table, dir := &tableServer{objects: make(map[string][]byte)}, t.TempDir()
	server := httptest.NewServer(table)
	defer server.Close()
	must(t, os.Mkdir(filepath.Join(dir, "web"), 0o700))
	saveSchema := func(fields string, ignored ...string) {
		schema := fmt.Appendf(nil, `{"properties":{"at":{"type":"string","format":"date-time"},%s},"shardstream:ignore":%q}`, fields, ignored)
		must(t, os.WriteFile(filepath.Join(dir, "web", "click.json"), schema, 0o600))
	}
	must(t, os.WriteFile(filepath.Join(dir, "keys"), []byte(`
keys:
  - {access-key: ADMIN, secret-key: s}
  - {access-key: NOREAD, secret-key: s, actions: [ListChannels, DescribeChannel, UpdateChannel]}
`), 0o600))
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	as := func(key string) { t.Setenv("AWS_ACCESS_KEY_ID", key) }
	as("ADMIN")
	admin := proctest.Addresses(t, 1)[0]
	j := &jobs{t: t, node: startIn(t, t.TempDir(), "--stream", "s:1", "--transition-delay", "0s", "--auth", "sigv4", "--credentials", filepath.Join(dir, "keys"),
		"--schemas", dir, "--iceberg-catalog", server.URL, "--delivery-endpoint", server.URL, "--http-listen", admin, "--hold-upgrade")}
	run := func(stdin, command string) string {
		t.Helper()
		stdout, stderr, status := proctest.Command(program, strings.NewReader(stdin), append(strings.Fields(command), "--endpoint", j.endpoint)...)
		if status != 0 {
			t.Fatalf("%s: status %d: %s%s", command, status, stdout, stderr)
		}
		return stdout
	}
	put := func(fields string) { run(`{"at":"2026-01-01T00:00:00Z",`+fields+"}\n", "put s --quiet") }

	saveSchema(`"ms":{"type":"integer"}`)
	run("", "channel create rows s --bucket lake --freshness 1s --compression none --table web.clicks --schema web/click --partition-column at")
	put(`"campaign":"winter-sale"`)
	j.expect(1, "unknown fields campaign", "channel status rows --wait")
	j.expectFinding(1, "'shardstream channel update rows --schema web/click")
	j.expect(0, "has dropped 1 value", "channel status rows --wait --accept-loss 1-values")
	upgrade, _, _ := proctest.Command(program, nil, "cluster", "upgrade", "status", "--broker", j.operator)
	must(t, lacks(upgrade, "channel rows of stream s has dropped 1 value"))
	if _, stderr, status := proctest.Command(program, nil, "cluster", "upgrade", "finish", "--yes", "--broker", j.operator); status != 0 {
		t.Fatal(stderr)
	}
	run("", "stream encryption s on")
	put(`"confidential":1`)
	j.expect(1, "unknown fields confidential, campaign", "channel status rows --wait --accept-loss 1-values")
	must(t, filepath.WalkDir(j.dir, func(path string, _ os.DirEntry, _ error) error {
		if content, _ := os.ReadFile(path); strings.Contains(string(content), "confidential") {
			t.Errorf("%s has a field name from an encrypted record", path)
		}
		return nil
	}))
	proctest.Eventually(t, func() error {
		response, err := http.Get("http://" + admin + "/metrics")
		must(t, err)
		defer response.Body.Close()
		metrics, _ := io.ReadAll(response.Body)
		return lacks(string(metrics), `shardstream_channel_unknown_fields_total{channel="rows",stream="s"} 2`,
			`shardstream_consumer_trouble{consumer="rows",kind="channel",reason="dropped",stream="s"} 1`)
	})

	saveSchema(`"ms":{"type":"number"},"campaign":{"type":"string"}`)
	j.expect(1, `field "ms" changes from long to double`, "channel update rows --schema web/click --freshness 2s")
	j.expect(1, "can't read web/other.json", "channel update rows --schema web/other")
	saveSchema(`"ms":{"type":"integer"},"campaign":{"type":"string"}`)
	as("NOREAD")
	j.expect(1, "iam:PassRole", "channel update rows --schema web/click")
	if status := run("", "channel status rows"); !strings.Contains(status, "2 values of fields") || strings.Contains(status, "campaign") {
		t.Errorf("a caller who may not read the stream should get the count, but no names:\n%s", status)
	}
	as("ADMIN")
	j.expect(0, "freshness 1s schema web/click, version 1", "channel status rows")
	if table.has("campaign") {
		t.Fatal("a refused update has changed the table")
	}

	for range 2 {
		run("", "channel update rows --schema web/click")
	}
	if !table.has("campaign") {
		t.Error("the table lacks the column after the update")
	}
	put(`"campaign":"spring-sale"`)
	if status := run("", "channel status rows --wait --accept-loss 2-values"); !table.has("spring-sale") || !strings.Contains(status, "version 2") || strings.Contains(status, "campaign") {
		t.Errorf("the table should have the value, and the status no unknown field:\n%s", status)
	}
	j.expectFinding(0, "healthy")

	put(`"debug":1`)
	j.expect(1, "add --accept-loss 3-values", "channel status rows --wait --accept-loss 2-values")
	j.expectFinding(1, "has dropped 3 values")
	saveSchema(`"ms":{"type":"integer"},"campaign":{"type":"string"}`, "debug")
	run("", "channel update rows --schema web/click")
	put(`"debug":2`)
	j.expect(0, "version 3", "channel status rows --wait --accept-loss 3-values")
	j.expectFinding(0, "healthy")
	if table.has("debug") {
		t.Error("the table has an ignored field")
	}
	run("", "channel create raw s --bucket lake")
	j.expect(1, "has no schema", "channel update raw --schema web/click")
}
