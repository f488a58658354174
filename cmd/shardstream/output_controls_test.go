package main

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestJSONEscapesWhatATerminalObeys(t *testing.T) {
	const controls = "\u009b\u202e\x7f\x1b\u2066\u0085"
	const value = `é\` + controls + "😀"
	for _, write := range []func(io.Writer, any) error{printJSON, printLine} {
		var out strings.Builder
		var back map[string]string
		must(t, write(&out, map[string]string{value: value}))
		must(t, json.Unmarshal([]byte(out.String()), &back))
		if strings.ContainsAny(out.String(), controls) || back[value] != value {
			t.Errorf("got %+q", out.String())
		}
	}
	files, err := filepath.Glob("*.go")
	must(t, err)
	for _, name := range files {
		source, err := os.ReadFile(name)
		must(t, err)
		if name != "output.go" && !strings.HasSuffix(name, "_test.go") && strings.Contains(string(source), "json.NewEncoder") {
			t.Errorf("%s has its own JSON encoder: use printJSON or printLine", name)
		}
	}
}
