package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/mutants"
)

// deletionFaults each restore a way in which release 1.2.0 deleted or hid records that the user meant to keep.
var deletionFaults = []struct {
	mutants.Mutant
	test    string
	failure string // a regular expression
}{
	{mutants.Mutant{Name: "trim-expires-parents", Rule: "a trimmed closed shard stays listed (I32)", Edits: []mutants.Edit{
		{"broker/control/controller/reshard.go", "expired := metadata.RetainedSince(", "expired := metadata.ExpiredBefore("},
		{"metadata/shard.go", "return !sh.Forgotten && sh.ClosedMs <", "return false && sh.ClosedMs <"},
	}}, "TestTrimKeepsLineage_I32", `2 shards are listed`},
	{mutants.Mutant{Name: "limit-uses-copy-time", Rule: "a promoted stream is trimmed by the arrival times that readers see (I32)", Edits: []mutants.Edit{
		{"metadata/trim.go", "return ms <= PromotedSecond(sh)*1000+MaxSourceSkewMs", "return false"},
		{"broker/replication/shards/find_time.go", " || (sh.GetPromoted() && !metadata.CopiesReach(sh, ms))", ""}, // iterators stay correct
	}}, "TestSizeLimitDeletesTheOldestCopies_I32", `a limit of 2 MiB has kept`},
	{mutants.Mutant{Name: "replace-erases-at-once", Rule: "a replaced stream stays recoverable (M10)", Edits: []mutants.Edit{
		{"broker/control/controller/deleted.go", "n.GetReplaces() != 0 {", "false {"},
	}}, "TestReplacedStreamStaysForKeepDeleted_M10", `want "orders" in|stream undelete`},
	{mutants.Mutant{Name: "limit-counts-log-bytes", Rule: "records count with their archived size wherever they are (I32)", Edits: []mutants.Edit{
		{"broker/replication/archive/limit_size.go", "if metadata.RestoredSize(sh) != nil {", "if false {"},
		{"broker/replication/archive/limit_size.go", "if bytes > 0 && a.Uploads(", "if false && a.Uploads("},
	}}, "TestSizeLimitIgnoresWhereRecordsAre_I32", `old:100`},
}

// TestDeletionMutants checks that the short form of this suite detects each fault. Unless SHARDSTREAM_LONG is set, it only
// checks that the edits still apply to the code.
func TestDeletionMutants(t *testing.T) {
	for _, f := range deletionFaults {
		t.Run(f.Name, func(t *testing.T) {
			overlay := f.Apply(t)
			if !form.Long() {
				return
			}
			mutant := filepath.Join(t.TempDir(), "shardstream")
			build := exec.CommandContext(t.Context(), "go", "build", "-overlay", overlay, "-o", mutant, "shardstream/cmd/shardstream")
			if out, err := build.CombinedOutput(); err != nil {
				t.Fatalf("the mutant does not compile: %v\n%s", err, out)
			}
			test := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+f.test+"$")
			test.Env = append(os.Environ(), "SHARDSTREAM_PROGRAM="+mutant, "SHARDSTREAM_LONG=")
			out, err := test.CombinedOutput()
			failure := regexp.MustCompile(`\w+\.go:\d+: .*(` + f.failure + `).*`).Find(out)
			if err == nil || failure == nil {
				t.Fatalf("%s does not fail with %q without this rule: %s\n%s", f.test, f.failure, f.Rule, out)
			}
			t.Logf("caught by %s: %s", f.test, failure)
		})
	}
}
