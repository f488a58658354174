package model

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"shardstream/test/faults/chaos/saboteur"
	"shardstream/test/harness/form"
	"shardstream/test/harness/mutants"
	"shardstream/test/harness/verdict"
)

// defects are variants of the product that each lack one protection. The model must find each of them.
var defects = []struct {
	mutants.Mutant
	seed    uint64
	failure string // a regular expression
}{
	{mutants.Mutant{Name: "empty-list-grants-all", Rule: "a key's list without a value allows nothing", Edits: []mutants.Edit{
		{"internal/yamlfile/yamlfile.go", "if *into = nil; n.IsZero() {", `if *into = nil; n.IsZero() || n.Tag == "!!null" {`},
	}}, 2, `allowed is true.* \[\]`},
	{mutants.Mutant{Name: "put-star-stores-policies", Rule: "a partial pattern does not grant the change of a policy", Edits: []mutants.Edit{
		{"gateway/access/policy/match.go", "\tif IsPolicyChange(action) {", "\tif false {"},
	}}, 4, `allowed is true`},
	{mutants.Mutant{Name: "deny-misses-consumers", Rule: "a stream's Deny covers its consumers and queues", Edits: []mutants.Edit{
		{"gateway/access/permission/decide.go", `if texts.inherited != "" {`, "if false {"},
	}}, 2, `(SubscribeToShard|ReceiveQueueRecords) .*allowed is true.*Deny`},
	{mutants.Mutant{Name: "passing-shards-are-offline", Rule: "lag and rewind need no leader for a closed and empty shard", Edits: []mutants.Edit{
		{"admin/lag/calls.go", "if metadata.IsClosedEmpty(shard) {", "if false {"},
	}}, 8, `unreadable`},
	{mutants.Mutant{Name: "restore-takes-the-drill", Rule: "a restore does not choose between clusters", Edits: []mutants.Edit{
		{"broker/backup/catalog.go", "} else if len(all.series) > 1 {", "} else if false {"},
	}}, 3, `is read at \[\]|want \[`},
	{mutants.Mutant{Name: "channel-replaces-objects", Rule: "a channel never replaces an object that has other records", Edits: []mutants.Edit{
		{"gateway/delivery/channels/objects/bucket.go", "\t\treturn errTaken\n\t} else if", "\t\treturn upload.Commit(true)\n\t} else if"},
	}}, 24, `has lost it`},
	{mutants.Mutant{Name: "mapping-overtakes-parents", Rule: "a mapping finishes a shard's parents first", Edits: []mutants.Edit{
		{"gateway/delivery/mappings/pump/shard.go", "range s.parents {", "range s.parents[:0] {"},
	}}, 58, `has the same key`},
	{mutants.Mutant{Name: "recover-forgets-the-restore", Rule: "`cluster recover` counts the records that a restore has promised", Edits: []mutants.Edit{
		{"admin/health/recovery.go", "return r.GetStart(), restored &&", "return 0 * r.GetStart(), restored &&"},
	}}, 13, `announced`},
	{mutants.Mutant{Name: "backup-needs-lost-chunks", Rule: "a backup does not need the archive for records that its location has", Edits: []mutants.Edit{
		{"broker/backup/history.go", "\t\t\tcase errors.Is(err, ErrGone), errors.Is(err, ErrUnreadable):", "\t\t\tcase errors.Is(err, ErrGone):"},
		{"broker/backup/history.go", "\tcase tip.End == shard.FinalOffset &&", "\tcase true:\n\t\terr = read(ctx)\n\tcase tip.End == shard.FinalOffset &&"},
	}}, 10, `back up: .*chunk`},
	{mutants.Mutant{Name: "mirror-mapping-counts-offsets", Rule: "a mapping shows the source's sequence numbers", Edits: []mutants.Edit{
		{"gateway/delivery/mappings/pump/scan.go", "arrival{arrivalMs, b.Origin(o)}", "arrival{arrivalMs, stream.Origin{Counter: uint64(o) + 1, Second: b.Origin(o).Second}}"},
	}}, 200, `the handler gets .* as shardId`},
	{mutants.Mutant{Name: "mirror-queue-shows-the-copy", Rule: "a queue shows the source's arrival times", Edits: []mutants.Edit{
		{"gateway/api/queues/receive.go", "found.batch.Origin(found.offset).ArrivalMs", "found.batch.Arrival()"},
	}}, 200, `with the arrival time`},
	{mutants.Mutant{Name: "mirror-lag-counts-numbers", Rule: "a lag does not take a mirrored number for an offset", Edits: []mutants.Edit{
		{"admin/lag/positions.go", "case l.isOfACopy(a.stream.Shard(l.shard)):", "case false:"},
	}}, 200, `the lag of app`},
	{mutants.Mutant{Name: "mirror-stores-plain", Rule: "the copy into an encrypted mirror is encrypted", Edits: []mutants.Edit{
		{"gateway/delivery/mirrors/run.go", "\tif v.DataKey != 0 {", "\tif false {"},
	}}, 200, `in plain form`},
	{mutants.Mutant{Name: "mirror-breaks-in-silence", Rule: "`cluster status` reports a broken mirror", Edits: []mutants.Edit{
		{"admin/health/consumers.go", "x.troublesOf(m.AsConsumer())", "_ = m"},
	}}, 200, `is "broken", but the findings`},
	{mutants.Mutant{Name: "mirror-releases-old-leases", Rule: "a release waits for a last copy of the table", Edits: []mutants.Edit{
		{"gateway/delivery/mirrors/release.go", "t.ScannedMs >= sinceMs:", "t.ScannedMs >= 0:"},
	}}, 201, `release .*after its checkpoint`},
	{saboteur.RemovedFiles, 100, "removed: " + verdict.ErrNoFinding.Error()},
	{saboteur.OlderLeader, 101, "older: " + verdict.ErrRemains.Error()},
}

// TestMutants checks that the model finds each defect. Unless SHARDSTREAM_LONG is set, it only checks
// that the edits still apply to the code.
func TestMutants(t *testing.T) {
	for _, d := range defects {
		t.Run(d.Name, func(t *testing.T) {
			overlay := d.Apply(t)
			if !form.Long() {
				return
			}
			t.Parallel()
			mutant := filepath.Join(t.TempDir(), "shardstream")
			if out, err := exec.Command("go", "build", "-overlay", overlay, "-o", mutant, "shardstream/cmd/shardstream").CombinedOutput(); err != nil {
				t.Fatalf("the mutant does not compile: %v\n%s", err, out)
			}
			// After a change of the operations, another seed may be needed. A step of 2 keeps the kind of cluster.
			for seed, end := d.seed, time.Now().Add(20*time.Minute); time.Now().Before(end); seed += 2 {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestModel$")
				cmd.Env = append(os.Environ(), "SHARDSTREAM_PROGRAM="+mutant, fmt.Sprint("SHARDSTREAM_SEED=", seed), "SHARDSTREAM_PATIENCE=90")
				out, err := cmd.CombinedOutput()
				if err == nil {
					t.Logf("seed %d passes: give this mutant the seed that finds it", seed)
					continue
				}
				failure := regexp.MustCompile(`seed \d+, step \d+, .*`).Find(out)
				if !regexp.MustCompile(d.failure).Match(failure) {
					t.Fatalf("the model fails, but not with %q:\n%s", d.failure, out)
				}
				t.Logf("%s", failure)
				return
			}
			t.Fatalf("the model passes without this rule: %s", d.Rule)
		})
	}
}
