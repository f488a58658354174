package mutants

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
)

var repository = sync.OnceValues(func() (string, error) {
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	return filepath.Dir(string(mod)), err
})

// Apply is Overlay for a test. The test fails if the mutant does not fit the code.
func (m Mutant) Apply(t *testing.T) (overlay string) {
	t.Helper()
	root, err := repository()
	if err == nil {
		overlay, err = m.Overlay(root, t.TempDir())
	}
	if err != nil {
		t.Fatal(err)
	}
	return overlay
}

// Catch checks in a subtest that the mutant fits the code. If always or SHARDSTREAM_LONG is set, `go test` with
// these arguments must also fail, and its output must match the regular expression want. -short overrules always.
func (m Mutant) Catch(t *testing.T, always bool, want string, args ...string) {
	t.Run(m.Name, func(t *testing.T) {
		overlay := m.Apply(t)
		if (!always || testing.Short()) && os.Getenv("SHARDSTREAM_LONG") == "" {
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
