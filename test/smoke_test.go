package test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

// TestEachSmokeTestRunsOnce checks the list in tools/make/test.mk. `make test-slow` skips these names in all packages,
// so a test with the same name in another package might never run. A renamed test would silently leave `make test`.
func TestEachSmokeTestRunsOnce(t *testing.T) {
	list := func(variable string) []string {
		out, err := runMake(t, "list-"+variable)
		testkit.Must(t, err)
		return strings.Fields(out)
	}
	declaration := regexp.MustCompile(`\nfunc (Test\w+)\(`)
	declaredIn := make(map[string][]string)
	for _, path := range find(t, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		text, err := os.ReadFile(path)
		testkit.Must(t, err)
		for _, match := range declaration.FindAllStringSubmatch(string(text), -1) {
			declaredIn[match[1]] = append(declaredIn[match[1]], "./"+strings.TrimPrefix(filepath.Dir(path), "../"))
		}
	}
	packages := list("SMOKE_PACKAGES")
	for _, name := range list("SMOKE_TESTS") {
		if found := declaredIn[name]; len(found) != 1 || !slices.Contains(packages, found[0]) {
			t.Errorf("the smoke test %s is declared in %v, want it in exactly one of %v", name, found, packages)
		}
	}
}
