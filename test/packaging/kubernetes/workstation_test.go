//go:build linux

package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

var codeInMarkdown = regexp.MustCompile("(?s)```\\w*\n(.*?)```|`([^`]+)`")

// example returns the first code block or inline code of a page in docs that contains text.
func example(t *testing.T, page, text string) string {
	t.Helper()
	content, err := os.ReadFile("../../../docs/" + page)
	must(t, err)
	for _, match := range codeInMarkdown.FindAllStringSubmatch(string(content), -1) {
		if code := match[1] + match[2]; strings.Contains(code, text) {
			return strings.TrimSpace(code)
		}
	}
	t.Fatalf("%s has no example with %q", page, text)
	return ""
}

// smallValues has the same values as small.
const smallValues = "broker: {cpu: 50m, separateNodes: preferred}\ngateway: {cpu: 50m}\n"

// workstation is the directory in which a reader runs the examples. It has your-values.yaml and a copy of deploy.
type workstation struct {
	t   *testing.T
	dir string
}

func newWorkstation(t *testing.T) workstation {
	w := workstation{t, t.TempDir()}
	run(t, "cp -RL ../../../deploy", w.dir)
	w.write("your-values.yaml", smallValues)
	return w
}

func (w workstation) write(name, content string) {
	w.t.Helper()
	must(w.t, os.WriteFile(filepath.Join(w.dir, name), []byte(content), 0o600))
}

// shell runs commands that must all succeed, and returns their standard output.
func (w workstation) shell(commands string) string {
	w.t.Helper()
	w.t.Log(commands)
	return run(w.t, "env -C", w.dir, "PATH="+dir+":"+os.Getenv("PATH"), "AWS_EC2_METADATA_DISABLED=true", "bash", "-eo", "pipefail", "-c", commands)
}

// follow runs the example that contains text. replacements has pairs of a placeholder and its value.
func (w workstation) follow(page, text string, replacements ...string) string {
	w.t.Helper()
	return w.shell(strings.NewReplacer(replacements...).Replace(example(w.t, page, text)))
}

// applyValues runs the command of "Change values" in docs/deploy/kubernetes.md with additional flags.
func (w workstation) applyValues(flags string) {
	w.t.Helper()
	w.shell(example(w.t, "deploy/kubernetes.md", "your-values.yaml --wait --timeout 1h") + " " + flags)
}

// serve starts a command that runs until the test ends, and waits until it listens at address.
func (w workstation) serve(address, command string) {
	w.t.Helper()
	cmd := exec.Command("bash", "-c", "exec "+command)
	cmd.Dir = w.dir
	proctest.Start(w.t, address, filepath.Join(dir, address+".log"), cmd)
	// A probing connection could end kubectl port-forward.
	await(w.t, func() error {
		if run(w.t, "ss -Hltn src", address) == "" {
			return fmt.Errorf("%s does not listen at %s", command, address)
		}
		return nil
	})
}

// asAdmin runs commands with the endpoint, the CA certificate and the first access key of a namespace's cluster.
func (w workstation) asAdmin(namespace, commands string) string {
	w.t.Helper()
	credentials, _, _ := strings.Cut(example(w.t, "deploy/kubernetes.md", "aws kinesis list-streams"), "aws kinesis")
	return w.shell(credentials + "export AWS_ENDPOINT_URL=https://shardstream." + namespace + ".svc:4567\n" + commands)
}

func wantOutput(t *testing.T, out string, parts ...string) {
	t.Helper()
	if !containsAll(out, parts...) {
		t.Errorf("want %q in:\n%s", parts, out)
	}
}
