package iceberg

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/parquet-go/parquet-go"

	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/gateway/delivery/channels/iceberg/manifest"
	"shardstream/internal/bucket"
)

// smallLake is a catalog with room for one table, and a directory as its bucket.
type smallLake struct {
	*sink
	t      *testing.T
	bucket bucket.Store

	mu        sync.Mutex
	namespace bool
	table     *catalog.Table
	staged    *catalog.Table // the answer to the current request, if it stages a table
	// created changes each new table before the catalog answers. It may be nil.
	created func(*catalog.Table)
	// Each of the next POSTs for the table goes through one of these. apply carries the request out.
	// Both return a status.
	faults []func(apply func() int) int
}

func newLake(t *testing.T) *smallLake {
	l := &smallLake{t: t, bucket: bucket.Directory(t.TempDir()).Open("warehouse", "")}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/config", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"overrides":{"prefix":"p"}}`) })
	mux.HandleFunc("POST /v1/p/namespaces", l.serve(func([]byte) int { l.namespace = true; return 200 }))
	mux.HandleFunc("POST /v1/p/namespaces/lake/tables", l.serve(l.createTable))
	mux.HandleFunc("POST /v1/p/namespaces/lake/tables/t", l.serve(l.update))
	mux.HandleFunc("GET /v1/p/namespaces/lake/tables/t", l.serve(func([]byte) int { return map[bool]int{true: 404, false: 200}[l.table == nil] }))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	l.sink = newSink(t, server.URL, "t", countersSchema, l.bucket)
	return l
}

func (l *smallLake) edit(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

func (l *smallLake) inject(faults ...func(apply func() int) int) {
	l.edit(func() { l.faults = faults })
}

func (l *smallLake) serve(handle func([]byte) int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var answer []byte
		apply := func() (status int) {
			l.edit(func() {
				status = handle(body)
				answer, _ = json.Marshal(map[string]any{"metadata": cmp.Or(l.staged, l.table)})
				l.staged = nil
			})
			return status
		}
		fault := func(apply func() int) int { return apply() }
		l.edit(func() {
			if r.Method == http.MethodPost && l.namespace && len(l.faults) > 0 {
				fault, l.faults = l.faults[0], l.faults[1:]
			}
		})
		status := fault(apply)
		if w.WriteHeader(status); status != 200 {
			answer = fmt.Appendf(nil, `{"error":{"type":%q}}`, map[int]string{404: "NoSuchTableException"}[status])
		}
		_, _ = w.Write(answer)
	}
}

func (l *smallLake) createTable(body []byte) int {
	var request struct {
		Schema     json.RawMessage
		Spec       catalog.Spec `json:"partition-spec"`
		Properties map[string]string
		Stage      *bool `json:"stage-create"`
	}
	switch {
	case json.Unmarshal(body, &request) != nil || request.Stage == nil: // as in Nessie
		return 400
	case !l.namespace:
		return 404
	case l.table != nil:
		return 409
	}
	l.table = &catalog.Table{
		FormatVersion: 2, UUID: "uuid-1", Location: "s3://warehouse/t", CurrentID: -1, Properties: request.Properties,
		Schemas: []json.RawMessage{request.Schema}, Specs: []catalog.Spec{request.Spec}, Refs: make(map[string]catalog.Ref),
	}
	l.table.LastColumnID = bytes.Count(request.Schema, []byte(`id":`)) - 1 // without the schema's own
	if l.created != nil {
		l.created(l.table)
	}
	if *request.Stage {
		l.staged, l.table = l.table, nil
	}
	return 200
}

func (l *smallLake) update(body []byte) int {
	var request struct {
		Requirements []struct {
			Type, UUID, Ref string
			Snapshot        int64 `json:"snapshot-id"`
			SchemaID        int   `json:"current-schema-id"`
		}
		Updates []struct {
			Action   string
			Snapshot catalog.Snapshot
			Schema   map[string]any
			LastID   int `json:"last-column-id"`
			Updates  map[string]string
			Name     string  `json:"ref-name"`
			Remove   []int64 `json:"snapshot-ids"`
			catalog.Ref
		}
	}
	if json.Unmarshal(body, &request) != nil {
		return 400
	}
	t := l.table
	if t == nil {
		return 404
	}
	for _, r := range request.Requirements {
		if r.Type == "assert-table-uuid" && r.UUID != t.UUID || r.Type == "assert-ref-snapshot-id" && r.Snapshot != t.Refs[r.Ref].SnapshotID {
			return 409
		}
		if r.Type == "assert-current-schema-id" && r.SchemaID != t.SchemaID {
			return 409
		}
	}
	for _, u := range request.Updates {
		switch u.Action {
		case "add-snapshot": // the first update
			if u.Snapshot.Sequence <= t.LastSequence && u.Snapshot.Parent != nil { // as in Java
				return 400
			}
			t.Snapshots, t.LastSequence, t.UpdatedMs = append(t.Snapshots, u.Snapshot), u.Snapshot.Sequence, u.Snapshot.TimestampMs
		case "add-schema":
			if fmt.Sprint(u.Schema["schema-id"]) != fmt.Sprint(len(t.Schemas)) { // some catalogs assign no id
				return 400
			}
			t.Schemas, t.LastColumnID = append(t.Schemas, must(json.Marshal(u.Schema))), u.LastID
		case "set-current-schema":
			t.SchemaID = len(t.Schemas) - 1
		case "set-snapshot-ref":
			t.Refs[u.Name] = u.Ref
		case "set-properties":
			maps.Copy(t.Properties, u.Updates)
		case "remove-snapshots":
			t.Snapshots = slices.DeleteFunc(t.Snapshots, func(s catalog.Snapshot) bool { return slices.Contains(u.Remove, s.ID) })
		}
	}
	return 200
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (l *smallLake) get(url string) []byte {
	return must(l.bucket.Get(l.t.Context(), url[len("s3://warehouse/"):]))
}

// commitAsOtherEngine adds a snapshot that has the same files as the head.
func (l *smallLake) commitAsOtherEngine() {
	l.edit(func() {
		t := l.table
		t.LastSequence++
		head, key := *t.Head(), fmt.Sprintf("t/metadata/snap-%d.avro", t.LastSequence)
		_ = must(0, l.bucket.Put(l.t.Context(), key, l.get(head.ManifestList)))
		t.Snapshots = append(t.Snapshots, catalog.Snapshot{
			ID: t.LastSequence, Parent: &head.ID, Sequence: t.LastSequence, TimestampMs: head.TimestampMs, ManifestList: "s3://warehouse/" + key,
		})
		t.Refs[catalog.Main] = catalog.Ref{SnapshotID: t.LastSequence, Type: "branch"}
	})
}

// files returns the data files of a snapshot, and its list and manifests.
func (l *smallLake) files(s *catalog.Snapshot) (data, metadata []string) {
	metadata = []string{s.ManifestList}
	for _, m := range must(manifest.ReadList(l.get(s.ManifestList))) {
		metadata = append(metadata, m.Path())
		for _, e := range must(m.Existing(l.get(m.Path()))) {
			data = append(data, e.Path())
		}
	}
	return data, metadata
}

// wantRounds checks that the table has each record of these rounds of counters once, and no other (D1).
func (l *smallLake) wantRounds(rounds ...int) {
	l.t.Helper()
	var got, want []int
	for _, round := range rounds {
		for i := range perRound {
			want = append(want, (round-1)*perRound+i)
		}
	}
	l.edit(func() {
		data, _ := l.files(l.table.Head())
		for _, url := range data {
			content := l.get(url)
			for _, row := range must(parquet.Read[struct {
				N int64 `parquet:"n,optional"`
			}](bytes.NewReader(content), int64(len(content)))) {
				got = append(got, int(row.N))
			}
		}
	})
	slices.Sort(want)
	if slices.Sort(got); !slices.Equal(got, want) {
		l.t.Errorf("D1: the table has %v, want %v", got, want)
	}
}

// wantOrphans checks that all snapshots have their files, and counts the channel's files that none uses.
func (l *smallLake) wantOrphans(want int) {
	l.t.Helper()
	stored := make(map[string]bool) // true if unused
	for _, o := range must(l.bucket.List(l.t.Context(), "t/")) {
		stored["s3://warehouse/"+o.Key] = !strings.Contains(o.Key, "/snap-")
	}
	l.edit(func() {
		for _, s := range cmp.Or(l.table, new(catalog.Table)).Snapshots {
			data, metadata := l.files(&s)
			for _, url := range append(data, metadata...) {
				if _, ok := stored[url]; !ok {
					l.t.Errorf("D5: %s is missing", url)
				}
				stored[url] = false
			}
		}
	})
	if maps.DeleteFunc(stored, func(_ string, unused bool) bool { return !unused }); len(stored) != want {
		l.t.Errorf("no snapshot uses %v, want %d such files", slices.Sorted(maps.Keys(stored)), want)
	}
}
