package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"shardstream/test/harness/testkit"
)

// TestMain is the program with fake suites, if a test has started it.
func TestMain(m *testing.M) {
	if only := os.Getenv("QUALIFY_TEST_ONLY"); only != "" {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		if fakeQualifier(os.Stdout).command(ctx, only) != nil {
			os.Exit(1)
		}
		return
	}
	m.Run()
}

// fakeQualifier has a gate with the steps x, and a, b and c, of which c reads Markdown. Its rotation has the slices pq and r.
// Each step notes that it ran, and runs the script in its variable, such as $DO_x. $SUM_a, $SUM_b and $SUM_r are fingerprints.
// The suite in $EXPIRED, or the gate, has no time.
func fakeQualifier(out io.Writer) qualifier {
	const step = `printf $1 >>.cache/ran; eval "eval \"\$DO_$1\""; echo tested`
	limit := func(name string) time.Duration {
		if os.Getenv("EXPIRED") == name {
			return 0
		}
		return time.Hour
	}
	single := func(name, letter string) suite {
		return suite{name: name, limit: limit(name), command: "set " + letter + "; " + step, proof: "tested"}
	}
	listed := func(name, list string) suite {
		return suite{name: name, limit: limit(name), command: step, proof: "tested", list: list, steps: matches(`^(\w)(\d*)$`), markdown: "c"}
	}
	return qualifier{
		out: out, gateLimit: limit("gate"),
		gate: []suite{single("short", "x"), listed("long", `eval "$DO_list"; printf '%s\n' a$SUM_a b$SUM_b c`)},
		rotation: []slice{
			{"pq", []suite{single("first", "p"), single("second", "q")}},
			{"r", []suite{listed("third", "echo r$SUM_r")}},
		},
	}
}

func shell(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

const (
	commitFiles = "git add . && git -c user.name=test -c user.email= commit -q -m test && git rev-parse --short=8 HEAD"
	commit      = "echo >>code && " + commitFiles
)

// enterRepository changes to a new repository, and returns its commit.
func enterRepository(t *testing.T) string {
	t.Chdir(t.TempDir())
	for name := range strings.FieldsSeq(shell(t, "git rev-parse --local-env-vars")) { // a git hook has them
		t.Setenv(name, "")
		testkit.Must(t, os.Unsetenv(name))
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	return shell(t, `git init -q; mkdir .cache; echo .cache >.gitignore; echo '$(RUN)' >a.mk; touch -t 200101010000 a.mk; `+commit)
}

// expect runs the command, and checks which steps ran, whether it succeeded, and patterns of its output.
func expect(t *testing.T, args, ran string, succeeds bool, patterns ...string) {
	t.Helper()
	shell(t, ": >.cache/ran")
	var out strings.Builder
	q := fakeQualifier(&out)
	only, option, _ := strings.Cut(args, " ")
	q.keep, q.nightly = option == "keep", option == "nightly"
	err := q.command(t.Context(), only)
	if got := shell(t, "cat .cache/ran"); got != ran || (err == nil) != succeeds {
		t.Fatalf("%s ran %q, want %q. Its error is %v:\n%s", args, got, ran, err, &out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out.String()) {
			t.Errorf("%s: want %q in:\n%s", args, pattern, &out)
		}
	}
}

func TestRepeatsOnlyWhatHasNotPassed(t *testing.T) {
	head := enterRepository(t)
	expect(t, "table", "", false, "short +not run", "long +not run")
	expect(t, "short,typo", "", false)
	expect(t, "short", "x", true, "short +pass +"+head, "is not qualified")
	t.Setenv("DO_a", "echo '--- SKIP: TestA'")
	t.Setenv("DO_b", "exit 3")
	expect(t, "", "abc", false, `long +FAIL \(1/3\)`, "long a: --- SKIP: TestA", "long b: exit status 3")
	t.Setenv("DO_b", "")
	shell(t, `printf '\n{"Comm' >>.cache/qualify/long/journal`)
	expect(t, "", "ab", false, `long +SKIPPED \(2/3\)`)
	t.Setenv("DO_a", "")
	expect(t, "", "a", true, head+" is qualified", "long b: passed after a failure")
}

func TestEarlierCommits(t *testing.T) {
	first := enterRepository(t)
	expect(t, "", "xabc", true)
	second := shell(t, commit)
	expect(t, "table", "", false, "short +pass +"+first, "only 0 of 2 wholly on "+second)
	t.Setenv("DO_b", "exit 1")
	expect(t, "long", "abc", false)
	third := shell(t, commit)
	expect(t, "table keep", "", false, "long +FAIL.* "+second)
	t.Setenv("DO_b", "")
	t.Setenv("DO_list", "echo d")
	expect(t, " keep", "db", true, `pass \(4/4\) +`+third+","+second, "only 0 of 2")
	expect(t, "", "xac", true, third+" is qualified")
	shell(t, "git checkout -q "+second)
	expect(t, "table", "", false, "short +pass +"+first, "long +FAIL")
}

func TestUnchangedStepKeepsItsPass(t *testing.T) {
	first := enterRepository(t)
	t.Setenv("SUM_a", "1")
	t.Setenv("SUM_b", "1")
	expect(t, "", "xabc", true)
	second := shell(t, commit)
	t.Setenv("SUM_b", "2")
	expect(t, "", "xbc", true, `pass \(3/3\) +`+first+","+second, "long: 1 of 3 steps passed on earlier", second+" is qualified")
	third := shell(t, commit)
	expect(t, "table", "", false, `\n\nAll suites of the gate passed, but only 0 of 2`) // this commit's fingerprints are not known yet
	expect(t, "", "xc", true, first+","+second+","+third, "long: 2 of 3 steps")
}

func TestUnchangedStepRerunsAfterAFailure(t *testing.T) {
	enterRepository(t)
	t.Setenv("SUM_a", "1")
	t.Setenv("DO_a", "exit 1")
	expect(t, "long", "abc", false)
	shell(t, commit)
	expect(t, "long", "abc", false)
}

func TestMarkdownRepeatsOnlyItsReaders(t *testing.T) {
	enterRepository(t)
	expect(t, "", "xabc", true)
	head := shell(t, "echo >README.md; "+commitFiles)
	expect(t, "table", "", false, "only 1 of 2")
	expect(t, "", "c", true, head+" is qualified", "long: 2 of 3 steps passed on earlier")
	for _, change := range []string{"echo >>README.md; echo >>code", "chmod +x code", "mv code code.md", "mkdir testdata; echo >testdata/a.md"} {
		shell(t, change+"; "+commitFiles)
		expect(t, "", "xabc", true)
	}
}

func TestTimeLimits(t *testing.T) {
	for expired, want := range map[string]string{
		"short": `(?s)short +FAIL.*long +pass.*the suite exceeded its time limit`,
		"gate":  `(?s)short +FAIL.*long +not run.*the gate exceeded its time limit`,
	} {
		t.Run(expired, func(t *testing.T) {
			enterRepository(t)
			t.Setenv("EXPIRED", expired)
			t.Setenv("DO_x", "trap 'echo tested; exit 0' TERM; sleep 3600 & wait")
			var out strings.Builder
			err := fakeQualifier(&out).command(t.Context(), "")
			if err == nil || !regexp.MustCompile(want).MatchString(out.String()) {
				t.Errorf("got the error %v, and want %q in:\n%s", err, want, &out)
			}
		})
	}
}

func TestNightlyRunsTheStalestSlice(t *testing.T) {
	enterRepository(t)
	t.Setenv("SUM_r", "1")
	t.Setenv("DO_q", "exit 1")
	expect(t, " nightly", "pq", false, "stalest slice is pq")
	expect(t, " nightly", "r", true)
	expect(t, "", "xabc", true, "is qualified", "The rotation has failures")
	t.Setenv("DO_q", "")
	expect(t, " nightly", "pq", true)
	expect(t, " nightly", "", true, "stalest slice is r") // its step has not changed
	shell(t, commit)
	t.Setenv("DO_p", "touch new")
	expect(t, " nightly", "p", false, "first +VOID")
	t.Setenv("DO_p", "")
	shell(t, "rm new")
	expect(t, " nightly", "", true, "stalest slice is r")
	expect(t, "pq nightly", "pq", true)
	expect(t, "typo nightly", "", false)
	shell(t, commit)
	expect(t, "all", "xabcpq", true)
}

func TestSeedIsNewUnlessItsStepFailed(t *testing.T) {
	enterRepository(t)
	run := func(status string) string {
		shell(t, commit)
		t.Setenv("DO_p", "echo $SEED >.cache/seed; echo tested; exit "+status)
		expect(t, "pq nightly", "pq", status == "0")
		return shell(t, "cat .cache/seed")
	}
	first, failing, fixed, next := run("0"), run("1"), run("0"), run("0")
	if failing == first || fixed != failing || next == fixed {
		t.Errorf("got the seeds %s, %s, %s and %s, want only the second and third to be equal", first, failing, fixed, next)
	}
}

func TestSuiteWithoutStepsIsNoPass(t *testing.T) {
	enterRepository(t)
	for script, want := range map[string]string{"exit 0": "long +SKIPPED", "echo a; exit 1": "long +FAIL"} {
		t.Setenv("DO_list", script)
		expect(t, "long", "", false, want)
	}
}

func TestChangedTree(t *testing.T) {
	for name, script := range map[string]string{"new file": "touch new", "undone edit": "echo >a.mk; git checkout .", "commit": commit} {
		t.Run(name, func(t *testing.T) {
			enterRepository(t)
			t.Setenv("DO_x", script)
			expect(t, "", "x", false, "short +VOID")
			shell(t, "touch new")
			expect(t, "long", "", false)
			expect(t, "table", "", false, "short +VOID", "uncommitted changes")
		})
	}
}

func TestInheritedSettingsNarrowNothing(t *testing.T) {
	enterRepository(t)
	for name := range strings.FieldsSeq("RUN MAKEFLAGS GOFLAGS SHARDSTREAM_SEEDS RAPID_CHECKS PYTEST_ADDOPTS CI") {
		t.Setenv(name, "narrow")
	}
	t.Setenv("SHARDSTREAM_BROWSER", "kept")
	t.Setenv("DO_x", `! env | grep '=narrow$' && test $CI$SHARDSTREAM_BROWSER = truekept || exit`)
	expect(t, "short", "x", true)
}

// start runs the program as a process until its output has the text.
func start(t *testing.T, only, text string, env ...string) *exec.Cmd {
	t.Helper()
	program, err := os.Executable()
	testkit.Must(t, err)
	cmd := exec.CommandContext(t.Context(), program)
	cmd.Env = append(append(os.Environ(), env...), "QUALIFY_TEST_ONLY="+only)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err, cmd.Start())
	for lines := bufio.NewScanner(out); !strings.Contains(lines.Text(), text); {
		if !lines.Scan() {
			t.Fatalf("the program ended before it printed %q: %v", text, cmd.Wait())
		}
	}
	return cmd
}

func TestInterruption(t *testing.T) {
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		t.Run(s.String(), func(t *testing.T) {
			enterRepository(t)
			shell(t, "mkfifo .cache/held")
			first := start(t, "long", "2/3 b", `DO_b=trap '' TERM; sleep 3600 >.cache/held & wait`)
			held, err := os.OpenFile(".cache/held", os.O_RDONLY, 0)
			testkit.Must(t, err)
			defer held.Close()
			expect(t, "short", "x", true, `long +unfinished \(1/3\)`)
			second := start(t, "long", "waiting for another run")
			testkit.Must(t, first.Process.Signal(s))
			if first.Wait() == nil {
				t.Error("the interrupted run succeeded")
			}
			_, err = io.ReadAll(held) // returns when the step's child has ended
			testkit.Must(t, err, second.Wait())
			if ran := shell(t, "cat .cache/ran"); ran != "xbc" {
				t.Errorf("ran %q, want xbc", ran)
			}
		})
	}
}
