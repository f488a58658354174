package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

var must = testkit.Must

func TestJSONEscapesWhatATerminalObeys(t *testing.T) {
	const controls = "\u009b\u202e\x7f\x1b\u2066\u0085"
	const value = `é\` + controls + "😀"
	for _, write := range []func(io.Writer, any) error{PrintJSON, PrintLine} {
		var out strings.Builder
		var back map[string]string
		must(t, write(&out, map[string]string{value: value}))
		must(t, json.Unmarshal([]byte(out.String()), &back))
		if strings.ContainsAny(out.String(), controls) || back[value] != value {
			t.Errorf("got %+q", out.String())
		}
	}
	var files []string
	for _, dir := range []string{".", "../connect", "../serve", "../use", "../operate", "../../shardstream"} {
		some, _ := filepath.Glob(dir + "/*.go")
		files = append(files, some...)
	}
	for _, name := range files {
		source, err := os.ReadFile(name)
		must(t, err)
		if name != "output.go" && !strings.HasSuffix(name, "_test.go") && strings.Contains(string(source), "json.NewEncoder") {
			t.Errorf("%s has its own JSON encoder: use cli.PrintJSON or cli.PrintLine", name)
		}
	}
}

func TestJSONKeepsNotesOffStdout(t *testing.T) {
	for f, want := range map[JSONFlag][2]string{{false}: {"plan\ndone 1\n", ""}, {true}: {"1\n", "plan\n"}} {
		var stdout, stderr bytes.Buffer
		e := &Env{Stdout: &stdout, Stderr: &stderr}
		fmt.Fprintln(f.Notes(e), "plan")
		must(t, f.Printf(e, 1, "done %d", 1))
		if got := [2]string{stdout.String(), stderr.String()}; got != want {
			t.Errorf("%+v: stdout and stderr are %q, want %q", f, got, want)
		}
	}
}
