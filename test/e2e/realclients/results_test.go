package realclients

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"shardstream/test/harness/proctest"
)

// row is a row of the compatibility table.
type row struct {
	client, version, wire, exercised, result string

	// put counts the acknowledged records, and processed counts the records that the consumer got,
	// without repeats. Both stay 0 in a test that counts no records.
	put, processed int
}

// table collects the rows of the compatibility table.
type table struct {
	mu   sync.Mutex
	rows []row
}

var results table

// trial skips the test unless SHARDSTREAM_CLIENTS is set. Otherwise it returns a
// row for the client, and adds the row to the table at the end of the test, with
// the test's result.
func trial(t *testing.T, client, wire, exercised string) *row {
	t.Helper()
	if os.Getenv("SHARDSTREAM_CLIENTS") == "" {
		t.Skip("SKIPPED: run this with make test-outside ONLY=clients")
	}
	r := &row{client: client, version: "?", wire: wire, exercised: exercised}
	t.Cleanup(func() {
		switch {
		case t.Failed():
			r.result = "FAILS"
		case !t.Skipped():
			r.result = "works"
		}
		results.add(*r)
	})
	return r
}

// unavailable skips the test, and puts the reason into the client's row.
func (r *row) unavailable(t *testing.T, reason string) {
	t.Helper()
	r.result = "not run: " + reason
	t.Skip("SKIPPED: " + reason)
}

// needs skips the test unless test/clients/install.sh has installed the component. The script
// writes COMPONENT.installed, or COMPONENT.missing with the reason.
func (r *row) needs(t *testing.T, component string) {
	t.Helper()
	state := proctest.Repository(".cache", "clients")
	if _, err := os.Stat(filepath.Join(state, component+".installed")); err == nil {
		return
	}
	why, err := os.ReadFile(filepath.Join(state, component+".missing"))
	if err != nil {
		r.unavailable(t, component+" is not installed; make test-outside ONLY=clients installs it")
	}
	r.unavailable(t, strings.TrimSpace(string(why)))
}

// needsFile returns the path of a file that `make clients` installs, and skips the test if the file
// is missing.
func (r *row) needsFile(t *testing.T, path ...string) string {
	t.Helper()
	file := proctest.Repository(path...)
	if _, err := os.Stat(file); err != nil {
		r.unavailable(t, r.client+" is not installed; make clients installs it")
	}
	return file
}

func (tb *table) add(r row) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	tb.rows = append(tb.rows, r)
}

// publish prints the table, and writes it to .cache/clients/compatibility.md.
func (tb *table) publish() error {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	if len(tb.rows) == 0 {
		return nil
	}
	slices.SortStableFunc(tb.rows, func(x, y row) int {
		return strings.Compare(strings.ToLower(x.client), strings.ToLower(y.client))
	})
	var b strings.Builder
	fmt.Fprint(&b, "The server verified the signature of every request, except in the rows that say \"without signatures\".\n\n")
	fmt.Fprintln(&b, "| client | version | protocol | tested | records put | records processed | result |")
	fmt.Fprintln(&b, "| --- | --- | --- | --- | ---: | ---: | --- |")
	for _, r := range tb.rows {
		counts := "- | -"
		if r.put > 0 {
			counts = fmt.Sprintf("%d | %d", r.put, r.processed)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", r.client, r.version, r.wire, r.exercised, counts, r.result)
	}
	fmt.Print("\n", b.String(), "\n")
	return os.WriteFile(proctest.Repository(".cache", "clients", "compatibility.md"), []byte(b.String()), 0o644)
}

// versionIn returns a function that reads a version from a file of the repository. The version is
// the word after prefix at the start of a line.
func versionIn(file, prefix string) func(*testing.T) string {
	return func(t *testing.T) string {
		t.Helper()
		text, err := os.ReadFile(proctest.Repository(file))
		must(t, err)
		for line := range strings.Lines(string(text)) {
			if rest, ok := strings.CutPrefix(strings.TrimSpace(line), prefix); ok {
				return strings.Fields(rest)[0]
			}
		}
		t.Fatalf("no line of %s begins with %q", file, prefix)
		return ""
	}
}

func moduleVersion(module string) func(*testing.T) string {
	return versionIn("test/clients/go/go.mod", module+" ")
}

func pythonVersion(folder, name string) func(*testing.T) string {
	return versionIn("test/clients/"+folder+"/requirements.txt", name+"==")
}

// packageVersion returns a function that reads an npm package's version in test/clients/FOLDER.
func packageVersion(folder, name string) func(*testing.T) string {
	return func(t *testing.T) string {
		t.Helper()
		text, err := os.ReadFile(proctest.Repository("test", "clients", folder, "node_modules", name, "package.json"))
		must(t, err)
		var p struct{ Version string }
		must(t, json.Unmarshal(text, &p))
		return p.Version
	}
}
