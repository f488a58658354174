package compat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// addCommandLine adds the commands, arguments and flags. It builds the source with testdata/probe.go.
func (f facts) addCommandLine(t *testing.T, src *source) {
	t.Helper()
	call := []byte("kong.New(")
	probe, err := os.ReadFile("testdata/probe.go")
	must(t, err)
	dir, overlay := t.TempDir(), make(map[string]string)
	replace := func(path string, content []byte) {
		overlay[path] = filepath.Join(dir, filepath.Base(path))
		must(t, os.WriteFile(overlay[path], content, 0o600))
	}
	for _, file := range src.files {
		if bytes.Contains(file.text, call) {
			// The last line keeps the import in use.
			replace(file.path, append(bytes.ReplaceAll(file.text, call, []byte("printFacts(")), "\nvar _ = kong.New\n"...))
			replace(filepath.Join(filepath.Dir(file.path), "compat_probe.go"), bytes.Replace(probe, []byte("package main"), []byte("package "+file.Name.Name), 1))
		}
	}
	if len(overlay) != 2 {
		t.Fatalf("want one file with %s, and found %d", call, len(overlay)/2)
	}
	text, err := json.Marshal(m{"Replace": overlay})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "overlay.json"), text, 0o600))
	binary := filepath.Join(dir, "probe")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", src.root, "-buildvcs=false", "-ldflags=-s", "-overlay", filepath.Join(dir, "overlay.json"), "-o", binary, "./cmd/shardstream")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building the probe: %v\n%s", err, out)
	}
	out, err := program(binary).run(t, nil)
	must(t, err)
	f.parse(out)
}

// newRequirements returns the required flags and arguments that f has added to a release's commands.
func (f facts) newRequirements(release facts) (subjects []string) {
	for _, kind := range []string{"flag", "argument"} {
		for _, name := range f.named(kind) {
			subject, command := kind+" "+name, name[:strings.LastIndex(name, " ")]
			_, hadCommand := release["command "+command]
			if _, had := release[subject]; !had && (hadCommand || command == "shardstream") && !slices.Contains(f[subject], "optional") {
				subjects = append(subjects, subject)
			}
		}
	}
	return subjects
}

// samples has a valid value for each type of flag. One flag wants a UUID, and all others accept it.
var samples = map[string]string{
	"bool": "true", "duration": "1s", "integer": "1", "number": "0.5", "list": "a,b", "file": os.DevNull,
	"text": "6ba7b810-9dad-41d1-80b4-00c04fd430c8",
}

// checkAccepted checks that a program parses each command of a list with all its flags, and a config
// file with all keys. With --help, no command runs.
func checkAccepted(t *testing.T, p program, list facts) {
	t.Helper()
	config, flags := m{}, make(map[string][]string)
	for _, name := range list.named("flag") {
		subject := "flag " + name
		command, flag, _ := strings.Cut(name, " --")
		value := cmp.Or(list.property(subject, "default"), list.property(subject, "value"), samples[list.property(subject, "type")])
		flags[command] = append(flags[command], "--"+flag+"="+value)
		if slices.Contains(list[subject], "config") {
			section := config
			for _, word := range strings.Fields(command)[1:] {
				if section[word] == nil {
					section[word] = m{}
				}
				section = section[word].(m)
			}
			section[flag] = value
		}
	}
	for _, command := range list.named("command") {
		if _, err := p.run(t, nil, slices.Concat(strings.Fields(command)[1:], flags[command], []string{"--help"})...); err != nil {
			t.Error(err)
		}
	}
	path := filepath.Join(t.TempDir(), "config.yaml")
	text, err := json.Marshal(config) // JSON is YAML
	must(t, err)
	must(t, os.WriteFile(path, text, 0o600))
	// With the flag --config, the command would also run the startup checks, which these sample values fail.
	if _, err := p.run(t, []string{"SHARDSTREAM_CONFIG=" + path}, "version"); err != nil {
		t.Error(err)
	}
}
