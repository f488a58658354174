package realclients

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// TestClicksPage runs the commands of examples/clicks/README.md with free ports, and compares their output.
// test/clients/install.sh has done what the page's pip does.
func TestClicksPage(t *testing.T) {
	r := trial(t, "awslambdaric (Python), with boto3", "Lambda's runtime API", "the example of examples/clicks/README.md, without signatures: windows, a filter, a table and a channel")
	r.needs(t, "lambda")
	r.version = versionIn("examples/clicks/requirements.txt", "awslambdaric==")(t)
	text, err := os.ReadFile(proctest.Repository("examples", "clicks", "README.md"))
	dir, at := t.TempDir(), proctest.Addresses(t, 3)
	for link, target := range map[string]string{
		"bin": filepath.Dir(program), "examples": proctest.Repository("examples"), ".cache/clicks": proctest.Repository(".cache", "clients", "lambda"),
	} {
		link = filepath.Join(dir, link)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(link), 0o700), os.Symlink(target, link))
	}
	must(t, err)
	page := strings.NewReplacer("127.0.0.1:4567", at[0], "127.0.0.1:9100", at[1], "127.0.0.1:9101", at[2], "\\\n", "").Replace(string(text))
	env := proctest.ClientEnv("", "", "PYTHONDONTWRITEBYTECODE=1", "SHARDSTREAM_GRPC_LISTEN=127.0.0.1:0")
	prelude := "cd '" + dir + "'\n"
	output := func(script string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = proctest.Repository(), env
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}

	dev, err := output(regexp.MustCompile(`(?m)^make run .*`).FindString(page) + " --dry-run --old-file=build --no-print-directory")
	if err != nil {
		t.Fatal(err, dev)
	}
	launch(t, "dev", env, nil, "sh", "-c", prelude+dev+" --listen "+at[0]).Banner(t, "endpoint")

	setup, results, _ := strings.Cut(page, "## See the results")
	step := regexp.MustCompile("(?m)^\\$ (.*)\n((?:[^$`].*\n)*)")
	check := func(line, want string) error {
		out, err := output(prelude + line)
		pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.Join(strings.Fields(want), " ")), `\.\.\.`, `\S*`)
		if err != nil || !regexp.MustCompile("^"+pattern+"$").MatchString(strings.Join(strings.Fields(out), " ")) {
			return fmt.Errorf("$ %s\n%s\nerror: %v\nwant\n%s", line, out, err, want)
		}
		return nil
	}
	steps, looks := step.FindAllStringSubmatch(setup, -1), step.FindAllStringSubmatch(results, -1)
	if 1+len(steps) >= 10 || len(looks) != 3 {
		t.Fatalf("want fewer than ten commands and three results, found %d and %d", 1+len(steps), len(looks))
	}
	for i, s := range steps {
		switch line, inBackground := strings.CutSuffix(s[1], " &"); {
		case strings.Contains(line, "pip install"):
		case strings.HasPrefix(line, "export "):
			prelude += line + "\n"
		case inBackground:
			launch(t, fmt.Sprint("function-", i), env, nil, "sh", "-c", prelude+"exec "+line)
		default:
			must(t, check(line, s[2]))
		}
	}
	for _, s := range looks {
		proctest.Eventually(t, func() error { return check(s[1], s[2]) })
	}
}
