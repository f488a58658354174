package sweep

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"shardstream/test/harness/mutants"
)

const unreadable = "broker/storage/recordlog/unreadable.go"

var verdictStays = mutants.Edit{"broker/replication/shards/reconcile.go", "onDisk.Intact()", "false"}

// defects lists the mutants, each with the tests of the short form that must find it.
var defects = []struct {
	mutants.Mutant
	tests string
}{
	{mutants.Mutant{Name: "unreadable-journal", Rule: "a start fails if it can't read the journal (I27)", Edits: []mutants.Edit{
		{unreadable, "(failed == nil || mayIgnoreFailure)", "(true || mayIgnoreFailure)"}, verdictStays,
	}}, "TestDev/reads/start,read,journal"},
	{mutants.Mutant{Name: "unreadable-segment", Rule: "a failed read is no lasting damage (I27)", Edits: []mutants.Edit{
		{"broker/storage/recordlog/corruption.go", "case d.unread && !l.cfg.acceptLoss:", "case false:"}, verdictStays,
	}}, "TestDev/reads/shards"},
	{mutants.Mutant{Name: "late-mount", Rule: "a missing folder is no lasting damage (I27)", Edits: []mutants.Edit{
		{unreadable, "err = l.checkFolders(s)", "err = nil"}, verdictStays,
	}}, "TestDev/mount/shards,"},
}

// TestMutants checks that the sweep finds lost records if a rule is missing. The short form only checks that
// the edits still apply.
func TestMutants(t *testing.T) {
	for _, d := range defects {
		t.Run(d.Name, func(t *testing.T) {
			d.Apply(t)
			if !long {
				return
			}
			t.Parallel()
			mutant, err := build(t.TempDir(), d.Edits...)
			must(t, err)
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run="+d.tests)
			cmd.Env = append(os.Environ(), "SHARDSTREAM_PROGRAM="+mutant, "SHARDSTREAM_PATIENCE=10")
			out, err := cmd.CombinedOutput()
			if note := regexp.MustCompile(`SKIPPED: .*`).Find(out); note != nil {
				t.Skipf("%s", note)
			}
			loss := regexp.MustCompile(`\{Acknowledged:\d+ Lost:[1-9].*?\}`).Find(out)
			if err == nil || loss == nil {
				t.Fatalf("the sweep finds no loss without this rule: %s\n%s", d.Rule, out)
			}
			t.Logf("%s", loss)
		})
	}
}
