package mutants

import (
	"go/build"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"shardstream/test/harness/form"
)

var repository = sync.OnceValues(func() (string, error) {
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	return filepath.Dir(string(mod)), err
})

var repositorySources = sync.OnceValues(func() (Sources, error) {
	root, err := repository()
	if err != nil {
		return Sources{}, err
	}
	return ListSources(root)
})

// Apply is Overlay for a test. The test fails if the mutant does not fit the code. With SHARDSTREAM_FINGERPRINTS set,
// Apply also reports a fingerprint that covers the test's package, and the packages among these arguments of `go test`.
func (m Mutant) Apply(t *testing.T, args ...string) (overlay string) {
	t.Helper()
	root, err := repository()
	if err == nil {
		overlay, err = m.Overlay(root, t.TempDir())
	}
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("SHARDSTREAM_FINGERPRINTS") != "" {
		fingerprint, err := m.fingerprintInTest(args)
		if err != nil {
			t.Fatal(err)
		}
		t.Attr("fingerprint", fingerprint)
	}
	return overlay
}

func (m Mutant) fingerprintInTest(args []string) (string, error) {
	sources, err := repositorySources()
	if err != nil {
		return "", err
	}
	working, err := os.Getwd()
	if err != nil {
		return "", err
	}
	dir, err := filepath.Rel(sources.root, working)
	if err != nil {
		return "", err
	}
	return sources.Fingerprint(m, append(packagesIn(dir, args), dir)...)
}

// packagesIn returns the directories of the packages among the arguments of a `go test` that runs in dir.
func packagesIn(dir string, args []string) (dirs []string) {
	for _, arg := range args {
		if other, ok := strings.CutPrefix(arg, modulePrefix); ok {
			dirs = append(dirs, other)
		} else if build.IsLocalImport(arg) {
			dirs = append(dirs, filepath.Join(dir, arg))
		}
	}
	return dirs
}

// Catch checks in a subtest that the mutant fits the code. If always or SHARDSTREAM_LONG is set, `go test` with
// these arguments must also fail, and its output must match the regular expression want. -short overrules always.
func (m Mutant) Catch(t *testing.T, always bool, want string, args ...string) {
	t.Run(m.Name, func(t *testing.T) {
		overlay := m.Apply(t, args...)
		if (!always || testing.Short()) && !form.Long() {
			return
		}
		cmd := exec.CommandContext(t.Context(), "go", append([]string{"test", "-overlay", overlay, "-vet=off", "-failfast"}, args...)...)
		cmd.Env = append(os.Environ(), "SHARDSTREAM_MUTANT="+m.Name)
		out, err := cmd.CombinedOutput()
		if strings.Contains(string(out), "[build failed]") {
			t.Fatalf("the mutant does not compile:\n%s", out)
		}
		found := regexp.MustCompile(want).FindSubmatch(out)
		if err == nil || found == nil {
			t.Fatalf("no test fails with %q without this rule: %s\n%s", want, m.Rule, out)
		}
		t.Logf("caught: %s", found[len(found)-1])
	})
}
