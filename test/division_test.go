package test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

// goTest is a test function. Its directory is relative to the repository's root.
type goTest struct{ dir, name string }

// TestEachTestRunsOnce checks how tools/make/test.mk divides the tests between its targets.
func TestEachTestRunsOnce(t *testing.T) {
	tests := declaredTests(t)
	quick, usual, slow := countRuns(t, "test-quick", tests), countRuns(t, "test", tests), countRuns(t, "test-slow", tests)
	for _, test := range tests {
		switch runs := usual[test] + slow[test]; {
		case quick[test] > usual[test]:
			t.Errorf("make test-quick runs %v, but make test does not", test)
		case runs == 0 && test.dir == "test/compat": // these need the releases' binaries
		case runs != 1:
			t.Errorf("%v runs %d times in make test and %d times in make test-slow, want once in total", test, usual[test], slow[test])
		}
	}

	smoke, err := runMake(t, "list-SMOKE_TESTS")
	testkit.Must(t, err)
	for name := range strings.FieldsSeq(smoke) {
		if !slices.ContainsFunc(tests, func(test goTest) bool { return test.name == name }) {
			t.Errorf("the smoke test %s does not exist", name)
		}
	}
}

// declaredTests returns the tests and fuzz targets that build on this platform.
func declaredTests(t *testing.T) (tests []goTest) {
	const files = `{{range .TestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}`
	declaration := regexp.MustCompile(`\nfunc ((?:Test|Fuzz)\w*)\(\w* ?\*testing\.[TF]\)`)
	for _, path := range outputWords(t, "go list -f '"+files+"' ./...") {
		path = strings.TrimPrefix(path, "shardstream/")
		text, err := os.ReadFile(filepath.Join("..", path))
		testkit.Must(t, err)
		for _, match := range declaration.FindAllStringSubmatch(string(text), -1) {
			tests = append(tests, goTest{filepath.Dir(path), match[1]})
		}
	}
	return tests
}

// countRuns returns how often a target of make runs each test.
func countRuns(t *testing.T, target string, tests []goTest) map[goTest]int {
	commands, err := runMake(t, "--dry-run JOBS=1 NPM=npm PYTHON=python3 GOTESTSUM=gotestsum "+target)
	testkit.Must(t, err)
	// The commands get their packages from `go list`, which runMake has replaced.
	commands = strings.NewReplacer("\\\n", "", "true list ", "go list ").Replace(commands)
	runs := make(map[goTest]int)
	for _, match := range regexp.MustCompile(`gotestsum --format .* -- (.*)`).FindAllStringSubmatch(commands, -1) {
		args := outputWords(t, "echo "+match[1])
		run, skip := flagPattern(args, "-run", "."), flagPattern(args, "-skip", "^$")
		for _, test := range tests {
			if slices.ContainsFunc(args, test.isIn) && run.MatchString(test.name) && !skip.MatchString(test.name) {
				runs[test]++
			}
		}
	}
	if len(runs) == 0 {
		t.Fatalf("make %s runs no test:\n%s", target, commands)
	}
	return runs
}

// isIn reports whether an argument of `go test` selects the test's package.
func (test goTest) isIn(arg string) bool {
	if parent, ok := strings.CutSuffix(arg, "..."); ok {
		return strings.HasPrefix("./"+test.dir+"/", parent)
	}
	return arg == "./"+test.dir || arg == "shardstream/"+test.dir
}

// flagPattern returns the last value of a flag, or the fallback.
func flagPattern(args []string, flag, fallback string) *regexp.Regexp {
	for i, arg := range slices.Backward(args) {
		if arg == flag {
			return regexp.MustCompile(args[i+1])
		}
	}
	return regexp.MustCompile(fallback)
}

// outputWords runs a shell command in the repository's root, and returns the words that it prints.
func outputWords(t *testing.T, command string) []string {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	cmd.Dir, cmd.Stderr = "..", t.Output()
	out, err := cmd.Output()
	testkit.Must(t, err)
	return strings.Fields(string(out))
}
