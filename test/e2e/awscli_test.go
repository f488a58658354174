package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// step is a command on a page of the documentation, with its output.
type step struct {
	line    string
	assign  string // the variable, if the line is NAME=$(…)
	expects string
}

// readSteps returns the steps in a page's console blocks. Lines that begin with "$ " are commands.
// The others are their output.
func readSteps(t *testing.T, page string) []step {
	t.Helper()
	var steps []step
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(page, -1) {
		for line := range strings.Lines(strings.ReplaceAll(block[1], "\\\n", "")) {
			command, is := strings.CutPrefix(line, "$ ")
			switch {
			case is:
				s := step{line: strings.TrimSpace(command)}
				if m := regexp.MustCompile(`^([A-Z]+)=\$\(`).FindStringSubmatch(s.line); m != nil {
					s.assign = m[1]
				}
				steps = append(steps, s)
			case len(steps) == 0:
				t.Fatalf("output before any command: %s", line)
			default:
				steps[len(steps)-1].expects += line
			}
		}
	}
	if len(steps) == 0 {
		t.Fatal("the page has no commands in console blocks")
	}
	return steps
}

// pattern returns an expression for expected output, in which "..." matches any text. Columns may
// have any width.
func pattern(expects string) *regexp.Regexp {
	quoted := regexp.MustCompile(` +`).ReplaceAllLiteralString(regexp.QuoteMeta(strings.TrimSpace(expects)), `[ \t]+`)
	return regexp.MustCompile(`(?s)^` + strings.ReplaceAll(quoted, `\.\.\.`, `.*`) + `$`)
}

// TestGuides follows the first pages as a newcomer does: one after the other, with one node. It leaves
// the tutorial's Java program to test/e2e/realclients.
func TestGuides(t *testing.T) {
	t.Parallel()
	followPages(t, []string{"README.md", "docs/start/tutorial.md", "docs/start/concepts.md"})
}

// TestQueuesPage runs the AWS CLI with the API model of a newer botocore, because version 1 of the CLI
// has no queues.
func TestQueuesPage(t *testing.T) {
	t.Parallel()
	followPages(t, []string{"docs/develop/queues.md"},
		"HOME="+t.TempDir(), "DIR="+proctest.Repository(".cache", "venv", "queues"))
}

func TestChannelsPage(t *testing.T) {
	t.Parallel()
	followPages(t, []string{"docs/develop/channels.md"})
}

func TestRecordsPage(t *testing.T) {
	t.Parallel()
	followPages(t, []string{"docs/develop/records.md"})
}

// followPages starts a node, and follows each page in a new shell.
func followPages(t *testing.T, paths []string, moreEnv ...string) {
	t.Helper()
	n := startIn(t, filepath.Join(t.TempDir(), "shardstream-data"), "--transition-delay", "0")
	for _, path := range paths {
		if !t.Run(filepath.Base(path), func(t *testing.T) { followPage(t, n, path, moreEnv) }) {
			return
		}
	}
}

// followPage runs a page's commands word for word and compares their output. They run in a directory
// that has the node's data, and each Python listing that begins with a comment with its file name.
func followPage(t *testing.T, n *node, path string, moreEnv []string) {
	t.Helper()
	text, err := os.ReadFile(proctest.Repository(path))
	must(t, err)
	programs := []string{filepath.Dir(program), filepath.Dir(pythonTool(t, "aws")), os.Getenv("PATH")}
	dir := filepath.Dir(n.dir)
	page := strings.NewReplacer("http://127.0.0.1:4567", n.endpoint, "bin/shardstream", program).Replace(string(text))
	for _, listing := range regexp.MustCompile("(?s)```python\n# (\\w+\\.py)\n(.*?)```").FindAllStringSubmatch(page, -1) {
		must(t, os.WriteFile(filepath.Join(dir, listing[1]), []byte(listing[2]), 0o600))
	}
	env := clientEnv("PATH="+strings.Join(programs, string(os.PathListSeparator)), "SHARDSTREAM_ENDPOINT="+n.endpoint)
	env = append(env, moreEnv...)
	for _, s := range readSteps(t, page) {
		line := s.line
		if variables, is := strings.CutPrefix(line, "export "); is {
			env = append(env, strings.Fields(variables)...)
		}
		if s.assign != "" {
			line += `; printf %s "$` + s.assign + `"`
		}
		cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
		cmd.Dir, cmd.Env = dir, env
		printed, err := cmd.CombinedOutput()
		// Newer versions of the CLI begin errors with these words.
		out := strings.TrimPrefix(strings.TrimSpace(string(printed)), "aws: [ERROR]: ")
		fails := strings.HasPrefix(strings.TrimSpace(s.expects), "An error") || strings.Contains(s.expects, "add --accept-loss")
		if (err != nil) != fails || s.assign == "" && !pattern(s.expects).MatchString(out) {
			t.Fatalf("%s:\n$ %s\n%s\nerror: %v\nwant\n%s", path, s.line, out, err, s.expects)
		}
		if s.assign != "" {
			env = append(env, s.assign+"="+out)
		}
	}
}
