package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// jobs is a node with a queue named q, and a directory in which workers run.
type jobs struct {
	*node
	t       *testing.T
	workDir string
}

// startJobs creates the queue, and puts the numbers below records into its stream.
func startJobs(t *testing.T, records int, createFlags ...string) *jobs {
	t.Helper()
	j := &jobs{startIn(t, t.TempDir(), "--transition-delay", "0"), t, t.TempDir()}
	j.queue(append([]string{"create", "q", "s", "--create-stream"}, createFlags...)...)
	var lines strings.Builder
	for i := range records {
		fmt.Fprintln(&lines, i)
	}
	if _, stderr, status := proctest.Command(program, strings.NewReader(lines.String()), "put", "s", "--endpoint", j.endpoint); status != 0 {
		t.Fatal(stderr)
	}
	return j
}

func (j *jobs) queue(args ...string) string {
	j.t.Helper()
	return succeeds(j.t, slices.Concat([]string{"queue"}, args, []string{"--endpoint", j.endpoint})...)
}

func (j *jobs) work(script string, flags ...string) *proctest.Process {
	cmd := exec.Command(program, slices.Concat([]string{"work", "q", "--endpoint", j.endpoint}, flags, []string{"--", "sh", "-c", script})...)
	cmd.Dir = j.workDir
	return proctest.Start(j.t, "work", filepath.Join(j.t.TempDir(), "log"), cmd)
}

// awaitLines waits until the workers have written n different lines to a file, and returns all lines.
func (j *jobs) awaitLines(file string, n int) (lines []string) {
	j.t.Helper()
	proctest.Eventually(j.t, func() error {
		text, _ := os.ReadFile(filepath.Join(j.workDir, file))
		lines = strings.Fields(string(text))
		if got := len(slices.Compact(slices.Sorted(slices.Values(lines)))); got < n {
			return fmt.Errorf("%s has %d different lines, want %d", file, got, n)
		}
		return nil
	})
	return lines
}

func (j *jobs) awaitOutput(p *proctest.Process, want string) {
	j.t.Helper()
	proctest.Eventually(j.t, func() error {
		if !strings.Contains(p.Output(), want) {
			return fmt.Errorf("want %q in:\n%s", want, p.Output())
		}
		return nil
	})
}

func (j *jobs) awaitExit(pids []string) {
	j.t.Helper()
	proctest.Eventually(j.t, func() error {
		for _, pid := range pids {
			if command, _ := os.ReadFile("/proc/" + pid + "/cmdline"); len(command) > 0 { // empty for a zombie
				return fmt.Errorf("process %s still runs: %q", pid, command)
			}
		}
		return nil
	})
}

// hangs is a script that waits for a child. The child ignores SIGTERM, and its id goes to "pids".
const hangs = `cat >/dev/null; (trap '' TERM; exec sleep 1000) & echo $! >>pids; wait`

// TestWorkSurvivesKilledWorkers kills two of eight workers while they hold records.
func TestWorkSurvivesKilledWorkers(t *testing.T) {
	t.Parallel()
	records := 200
	if form.Long() {
		records = 10_000
	}
	j := startJobs(t, records, "--max-receives", "0")
	const handles = `read -r n; echo $n >>handled`
	flags := []string{"-j", "2", "--visibility", "2s"}
	// The victims handle a tenth of the records and then hang.
	victim := fmt.Sprintf(`if [ $(cat handled | wc -l) -lt %d ]; then %s; else %s; fi`, records/10, handles, hangs)
	workers := []*proctest.Process{j.work(victim, flags...), j.work(victim, flags...)}
	pids := j.awaitLines("pids", 4)
	for range 6 {
		workers = append(workers, j.work(handles, flags...))
	}
	j.awaitLines("handled", records/2)
	workers[0].Kill(t)
	workers[1].Kill(t)
	j.awaitExit(pids)
	handled := j.awaitLines("handled", records)
	for _, w := range workers[2:] {
		j.awaitOutput(w, "waiting for records")
		w.Stop(t, syscall.SIGTERM)
	}
	for i := range records {
		if !slices.Contains(handled, fmt.Sprint(i)) {
			t.Errorf("record %d was not handled", i)
		}
	}
	t.Logf("%d records, handled %d times", records, len(handled))
}

// TestWorkStops sends Ctrl-C twice to a worker with two commands. One command finishes in between,
// after a restart of the server.
func TestWorkStops(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 2)
	w := j.work(`if [ $(cat) = 0 ]; then `+hangs+`; fi; echo $$ >>pids; until [ -e go ]; do sleep 0.05; done; echo finished`, "-j", "2")
	pids := j.awaitLines("pids", 2)
	j.Kill(t)
	j.restart(t)
	w.Signal(t, syscall.SIGINT)
	j.awaitOutput(w, "stopping")
	must(t, os.WriteFile(filepath.Join(j.workDir, "go"), nil, 0o600))
	j.awaitOutput(w, "finished")
	w.Signal(t, syscall.SIGINT)
	w.Wait(t)
	j.awaitExit(pids)
}

func TestLastFailureMakesADeadLetterAtOnce(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 2, "--max-receives", "1")
	if w := j.work("false", "--until-empty", "--retry-after", "1h"); w.Wait(t) != 1 {
		t.Fatalf("the failed run ends with:\n%s", w.Output())
	}
	if letters := j.queue("dead-letters", "q", "--json"); strings.Count(letters, "\n") != 2 {
		t.Errorf("want 2 dead letters, got:\n%s", letters)
	}
}

func TestWorkUntilEmptyFailsIfInterrupted(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 1)
	w := j.work(`kill $PPID; until [ -e go ]; do sleep 0.05; done`, "--until-empty")
	j.awaitOutput(w, "stopping")
	must(t, os.WriteFile(filepath.Join(j.workDir, "go"), nil, 0o600))
	if status := w.Wait(t); status != 1 || !strings.Contains(w.Output(), "may still have records") {
		t.Errorf("status %d:\n%s", status, w.Output())
	}
}

// A script that repeats a failed run must not take the record that waits for its retry for an empty queue.
func TestWorkUntilEmptyWaitsForRecordsInFlight(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 1)
	if w := j.work("false", "--until-empty", "--retry-after", "6s"); w.Wait(t) != 1 {
		t.Fatalf("the failed run ends with:\n%s", w.Output())
	}
	w := j.work("true", "--until-empty")
	if status := w.Wait(t); status != 0 || !strings.Contains(w.Output(), "1 record acknowledged") {
		t.Errorf("status %d:\n%s", status, w.Output())
	}
}

// TestWorkLosesARecord pauses a worker until another receiver has its record. Then it deletes the queue.
func TestWorkLosesARecord(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 1, "--visibility", "1h", "--max-receives", "0")
	w := j.work(hangs, "--visibility", "1s")
	pids := j.awaitLines("pids", 1)
	w.Signal(t, syscall.SIGSTOP)
	if got := j.queue("receive", "q", "--wait", "20s"); got != "0\n" {
		t.Fatalf("received %q", got)
	}
	w.Signal(t, syscall.SIGCONT)
	j.awaitOutput(w, "stopped the command: the record is no longer held")
	j.awaitExit(pids)
	j.queue("delete", "q", "--yes")
	if status := w.Wait(t); status != 1 || !strings.Contains(w.Output(), "not found") {
		t.Errorf("status %d after the queue was deleted:\n%s", status, w.Output())
	}
}

func TestRestoreSomeDeadLetters(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 25, "--max-receives", "1")
	w := j.work("false", "-j", "5", "--retry-after", "0s", "--max-pause", "0")
	var rows []string
	proctest.Eventually(t, func() error {
		if rows = slices.Collect(strings.Lines(j.queue("dead-letters", "q", "-n", "25"))); len(rows) != 1+25 {
			return fmt.Errorf("dead letters: %q", rows)
		}
		return nil
	})
	w.Stop(t, syscall.SIGINT)
	id := strings.Fields(rows[15])[0]
	j.queue("restore", "q", id)
	if got := j.queue("receive", "q", "-n", "10", "--json", "--ack"); strings.Count(got, "\n") != 1 || !strings.Contains(got, id) {
		t.Errorf("after the restore of %s, received %s", id, got)
	}
	if got := j.queue("restore", "q", "--all"); got != "24 dead letters restored\n" {
		t.Error(got)
	}
}
