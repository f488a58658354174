package proctest

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Run builds the program in a temporary directory, stores its path in program and calls tests,
// usually m.Run. It returns the exit status for TestMain. env adds to the build's environment.
func Run(program *string, tests func() int, env ...string) int {
	dir, err := os.MkdirTemp("", "shardstream-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if *program, err = build(dir, env...); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return tests()
}

// Build builds the program for one test, and returns its path.
func Build(t *testing.T) string {
	t.Helper()
	program, err := build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// build starts from a hard link to the program that make has built for the tests, or a copy. The go command keeps a current
// file, which saves seconds of linking. It replaces any other file, and does not write into it.
func build(dir string, env ...string) (program string, err error) {
	program = filepath.Join(dir, "shardstream")
	if built := Repository("bin", "checked", "shardstream"); os.Link(built, program) != nil {
		_ = exec.Command("cp", built, program).Run()
	}
	cmd := exec.Command("go", "build", fmt.Sprint("-cover=", measuresCoverage()), "-o", program, "shardstream/cmd/shardstream")
	cmd.Env = slices.Concat(os.Environ(), []string{"GOFLAGS=" + buildFlags()}, env)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building shardstream: %w\n%s", err, out)
	}
	return program, nil
}

// buildFlags adds the checks of package invariants, except to a program that is measured. Tags in GOFLAGS override that.
func buildFlags() string {
	if os.Getenv("SHARDSTREAM_MEASURE") != "" {
		return os.Getenv("GOFLAGS")
	}
	return "-tags=invariants " + os.Getenv("GOFLAGS")
}

// Repository returns the absolute path of a file in this repository.
func Repository(path ...string) string {
	return filepath.Join(root(), filepath.Join(path...))
}

var root = sync.OnceValue(func() string {
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		panic(err)
	}
	return filepath.Dir(strings.TrimSpace(string(mod)))
})

// dependOnSources keeps `go test` from reusing a result after the program has changed. The test cache watches only the
// directories and files that a test opens while it runs, and TestMain builds the program before that.
var dependOnSources = sync.OnceFunc(func() {
	if !testing.Testing() {
		return
	}
	_, _ = os.Stat(Repository("go.mod"))
	for _, dir := range strings.Fields("admin broker cmd deploy gateway internal metadata placement proto raftfsm stream") {
		_ = filepath.WalkDir(Repository(dir), func(_ string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Name() == "node_modules" {
				return fs.SkipDir
			}
			return err
		})
	}
})
