package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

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
	text, err := os.ReadFile(proctest.Repository(page))
	if err != nil {
		t.Fatal(err)
	}
	var steps []step
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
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
	if len(steps) < 4 {
		t.Fatalf("found only %d steps in %s", len(steps), page)
	}
	return steps
}

// pattern returns an expression for expected output, in which "..." matches any text. Columns may
// have any width.
func pattern(expects string) *regexp.Regexp {
	quoted := regexp.MustCompile(` +`).ReplaceAllLiteralString(regexp.QuoteMeta(strings.TrimSpace(expects)), `[ \t]+`)
	return regexp.MustCompile(`(?s)^` + strings.ReplaceAll(quoted, `\.\.\.`, `.*`) + `$`)
}

func TestReadme(t *testing.T) { followPage(t, "README.md", "0") }

// TestQueuesPage runs the AWS CLI with the API model of a newer botocore, because version 1 of the CLI
// has no queues.
func TestQueuesPage(t *testing.T) {
	t.Parallel()
	followPage(t, "docs/queues.md", "0", "HOME="+t.TempDir(), "DIR="+proctest.Repository(".cache", "venv", "queues"))
}

// TestChannelsPage uses a time zone in which it is noon, so that no day ends between two commands.
func TestChannelsPage(t *testing.T) {
	t.Parallel()
	followPage(t, "docs/channels.md", "0", fmt.Sprintf("TZ=Etc/GMT%+d", time.Now().UTC().Hour()-12))
}

// TestTutorial starts again with a longer transition delay if a slow CLI misses CREATING or DELETING.
func TestTutorial(t *testing.T) {
	t.Parallel()
	for _, delay := range []string{"6s", "30s", "150s"} {
		if followPage(t, "docs/tutorial.md", delay) {
			return
		}
		t.Logf("with --transition-delay %s, a state was over before the CLI asked for it", delay)
	}
	t.Fatal("the CLI is too slow to see the states")
}

// followPage runs a page's commands word for word and compares their output. It repeats describe-stream
// steps until the stream has the expected state. It returns false if the CLI missed a transient state.
func followPage(t *testing.T, page, delay string, moreEnv ...string) bool {
	t.Helper()
	aws := pythonTool(t, "aws")
	n := startIn(t, t.TempDir(), "--transition-delay", delay)
	env := clientEnv("PATH="+filepath.Dir(aws)+string(os.PathListSeparator)+os.Getenv("PATH"), "SHARDSTREAM_ENDPOINT="+n.endpoint)
	env = append(env, moreEnv...)
	steps := readSteps(t, page)
	for i, s := range steps {
		line := strings.NewReplacer("http://127.0.0.1:4567", n.endpoint, "bin/shardstream", program, "shardstream-data", n.dir).Replace(s.line)
		if variables, is := strings.CutPrefix(line, "export "); is {
			env = append(env, strings.Fields(variables)...)
		}
		if s.assign != "" {
			line += `; printf %s "$` + s.assign + `"`
		}
		waits := strings.Contains(line, " describe-stream")
		var out string
		for began := time.Now(); ; {
			cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
			cmd.Env = env
			var text bytes.Buffer
			cmd.Stdout, cmd.Stderr = &text, &text
			err := cmd.Run()
			out = strings.TrimSpace(text.String())
			// Newer versions of the CLI begin errors with these words.
			out = strings.TrimPrefix(out, "aws: [ERROR]: ")
			if s.assign != "" || pattern(s.expects).MatchString(out) {
				if fails := strings.HasPrefix(strings.TrimSpace(s.expects), "An error"); (err != nil) != fails {
					t.Fatalf("$ %s\n%v\n%s", s.line, err, out)
				}
				break
			}
			if waits && i+1 < len(steps) && steps[i+1].line == s.line && pattern(steps[i+1].expects).MatchString(out) {
				return false
			}
			if !waits || time.Since(began) > proctest.MaxWait {
				t.Fatalf("$ %s\n%s\nwant\n%s", s.line, out, s.expects)
			}
		}
		if s.assign != "" {
			env = append(env, s.assign+"="+out)
		}
	}
	return true
}
