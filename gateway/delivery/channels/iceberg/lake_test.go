package iceberg

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"shardstream/internal/bucket"
	"shardstream/test/harness/lake"
)

// realLake is a catalog on versitygw, with PyIceberg and DuckDB as the other engines.
type realLake struct {
	s3, catalog *lake.Server
	bucket      bucket.Store
	proxy       *lake.Proxy // in front of s3; versitygw sometimes can't parse pyarrow's own requests
}

// python calls a function of testdata/engines.py with a table.
func (l realLake) python(t *testing.T, table, call string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), lake.Python(t), "testdata/engines.py", l.catalog.URL, l.proxy.URL, l.s3.Dir, "lake."+table, call)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", call, err, out)
	}
}

func TestLake(t *testing.T) {
	l := realLake{s3: lake.StartS3(t)}
	l.catalog, l.proxy = lake.StartCatalog(t, l.s3), lake.NewProxy(t, l.s3.URL)
	for _, variable := range lake.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	b, err := bucket.S3Config{Endpoint: l.s3.URL}.Open(t.Context(), "s3://"+lake.Warehouse)
	if err != nil {
		t.Fatal(err)
	}
	l.bucket = b.(bucket.Store)
	t.Run("types", l.testTypes)
	t.Run("other engines", l.testOtherEngines)
	t.Run("Java", l.testJava)
	t.Run("growth", l.testGrowth)
	t.Run("faults", l.testFaults)
	t.Run("rollback", l.testRollback)
	t.Run("dropped", l.testDropped)
	t.Run("Nessie", func(t *testing.T) {
		l.catalog = lake.StartNessie(t, l.proxy.URL)
		t.Run("types", l.testTypes)
		t.Run("faults", l.testFaults)
		t.Run("dropped", l.testDropped)
	})
}

func (l realLake) testTypes(t *testing.T) {
	schema, err := os.ReadFile("testdata/types.schema.json")
	if err != nil {
		t.Fatal(err)
	}
	records, err := os.ReadFile("testdata/types.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for _, compression := range []string{"NONE", "SNAPPY", "ZSTD"} {
		name := "types_" + strings.ToLower(compression)
		s := newSink(t, l.catalog.URL, name, string(schema), l.bucket)
		s.Channel.Settings.Compression = compression
		if err := s.Check(t.Context()); err != nil {
			t.Fatal(err)
		}
		deliver(t, s, roundOf(1, 0, strings.Split(strings.TrimSpace(string(records)), "\n")...))
		l.python(t, name, fmt.Sprintf("check_types(%q)", compression))
	}
}

func (l realLake) testOtherEngines(t *testing.T) {
	s := newSink(t, l.catalog.URL, "shared", countersSchema, l.bucket)
	s.limits.mergeAt = 2
	round := 0
	for _, call := range []string{
		`append(-1, "zstd")`, `append(-2, "gzip")`, `append(-3, "zstd")`, `delete("n = 1")`, "evolve()", `append(-4, "null")`,
	} {
		round++
		deliver(t, s, counters(round))
		l.python(t, "shared", call)
	}
	deliver(t, s, counters(round+1))
	l.python(t, "shared", fmt.Sprintf("check_counters([n for n in range(-4, %d) if n != 1])", (round+1)*perRound))
}

func (l realLake) testJava(t *testing.T) {
	if _, err := exec.LookPath("javac"); err != nil {
		t.Skip("needs a JDK")
	}
	s := newSink(t, l.catalog.URL, "java", countersSchema, l.bucket)
	s.limits.mergeAt = 2
	for round := 1; round <= 8; round++ {
		switch deliver(t, s, counters(round)); round {
		case 1:
			l.python(t, "java", "java_deletes_first_row()")
		case 5: // the deletion must survive the merges, and Java must read all manifests
			l.python(t, "java", "check_counters(range(1, 20)), java()")
		}
	}
	l.python(t, "java", "check_counters(range(1, 32))")
}

func (l realLake) testGrowth(t *testing.T) {
	s := newSink(t, l.catalog.URL, "growth", countersSchema, l.bucket)
	s.limits.mergeAt = 7
	const rounds = 60
	for round := 1; round <= rounds; round++ {
		if deliver(t, s, counters(round)); round == 3 {
			l.python(t, "growth", "tag_and_keep(5)")
		}
	}
	l.python(t, "growth", fmt.Sprintf("check_growth(%d, %d)", rounds*perRound, 3*perRound))
	if files, _ := filepath.Glob(filepath.Join(l.s3.Dir, lake.Warehouse, "lake/growth/metadata/*")); len(files) == 0 || len(files) > 60 {
		t.Errorf("the table has %d metadata files", len(files))
	}
}

func (l realLake) testFaults(t *testing.T) {
	proxy := lake.NewProxy(t, l.catalog.URL)
	proxy.Break(func(r *http.Request) lake.Fault {
		if r.Method == http.MethodGet && rand.N(8) > 0 {
			return lake.None
		}
		return []lake.Fault{lake.None, lake.Fail, lake.FailAfter, lake.LoseAnswer, lake.CutAnswer}[rand.N(5)]
	})
	s := newSink(t, proxy.URL, "faults", countersSchema, l.bucket)
	const rounds = 15
	for round := 1; round <= rounds; round++ {
		var committers sync.WaitGroup
		for range 3 {
			committers.Go(func() {
				var err error
				for range 100 {
					if _, err = s.Deliver(t.Context(), counters(round)); err == nil {
						return
					}
				}
				t.Errorf("round %d: %v", round, err)
			})
		}
		committers.Wait()
	}
	l.python(t, "faults", fmt.Sprintf("check_counters(range(%d))", rounds*perRound))
}

// testRollback checks that the real catalog refuses a zombie's sequence number.
func (l realLake) testRollback(t *testing.T) {
	s := newSink(t, l.catalog.URL, "rollback", countersSchema, l.bucket)
	deliver(t, s, counters(1))
	// After the refusal, the zombie finds its round in the summary of a snapshot that was rolled back.
	deliver(t, s, pausing(counters(2), func() {
		deliver(t, s, counters(2))
		deliver(t, s, counters(3))
		l.python(t, "rollback", "roll_back()")
	}))
	deliver(t, s, counters(3))
	deliver(t, s, counters(4))
	l.python(t, "rollback", "check_counters([0, 1, 2, 3, 12, 13, 14, 15])")
}

func (l realLake) testDropped(t *testing.T) {
	s := newSink(t, l.catalog.URL, "dropped", countersSchema, l.bucket)
	s.Channel.Totals = deliver(t, s, counters(1))
	l.python(t, "dropped", "catalog.drop_table(name)")
	_, err := s.Deliver(t.Context(), counters(2))
	wantFatal(t, err, "was dropped")
}
