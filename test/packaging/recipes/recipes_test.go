// Package recipes runs the shell, Go and Java code of docs/develop/testing.md as the page has it. The tests
// in deploy/python and deploy/npm run the page's other code.
package recipes

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// program is the path of the shardstream program, which TestMain builds.
var program string

func TestMain(m *testing.M) {
	form.SlowSuite()
	os.Exit(proctest.Run(&program, m.Run))
}

// recipe returns the first block of code after a heading of the page.
func recipe(t *testing.T, heading string) string {
	t.Helper()
	page, err := os.ReadFile(proctest.Repository("docs", "develop/testing.md"))
	found := regexp.MustCompile("(?s)# " + heading + "\n.*?```\\w+\n(.*?)```").FindSubmatch(page)
	if found == nil {
		t.Fatalf("the page has no code below %q: %v", heading, err)
	}
	return string(found[1])
}

// project copies a folder of testdata, and replaces each line "// recipe: HEADING" by that recipe.
func project(t *testing.T, name string, templates ...string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", name))); err != nil {
		t.Fatal(err)
	}
	for _, template := range templates {
		path := filepath.Join(dir, template)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		filled := regexp.MustCompile(`// recipe: .*`).ReplaceAllStringFunc(string(text), func(line string) string {
			return recipe(t, strings.TrimPrefix(line, "// recipe: "))
		})
		if err := os.WriteFile(path, []byte(filled), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// run runs a command with the program on its PATH, and returns its output.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proctest.MaxWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.WaitDelay = dir, time.Minute
	cmd.Env = proctest.ClientEnv("", "", "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
	return string(out)
}

func TestShell(t *testing.T) {
	for _, tool := range []string{"jq", "curl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	// The stream can be created again only if the reset has removed it.
	run(t, t.TempDir(), "sh", "-ec", recipe(t, "CI and other languages")+"shardstream stream create orders")
}

func TestGo(t *testing.T) {
	file := filepath.Join(project(t, "go", "recipe_test.go"), "recipe_test.go")
	if out := run(t, ".", "go", "test", "-v", "-vet=off", file); !strings.Contains(out, "--- PASS: TestPut") {
		t.Errorf("the test did not run:\n%s", out)
	}
}

// TestJava runs the JUnit recipe, and only compiles the Testcontainers recipe, which needs Docker.
func TestJava(t *testing.T) {
	if os.Getenv("SHARDSTREAM_CLIENTS") == "" {
		t.Skip("make test-outside ONLY=junit runs this test")
	}
	if out := run(t, project(t, "java", "RecipeTest.java"), "mvn", "-B", "test"); !strings.Contains(out, "Tests run: 2, Failures: 0") {
		t.Errorf("the tests did not run:\n%s", out)
	}
}
