package compat

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// facts is what a program offers. It maps each subject, such as "flag shardstream dev --listen", to its
// properties, such as "default=127.0.0.1:4567". A later program may add subjects and properties.
//
// The previous release's list in testdata has one line for each subject, with tabs before the properties.
type facts map[string][]string

func (f facts) add(subject string, properties ...string) {
	f[subject] = slices.Compact(slices.Sorted(slices.Values(append(f[subject], properties...))))
}

func (f facts) parse(text []byte) {
	for line := range strings.Lines(string(text)) {
		if fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t"); !strings.HasPrefix(line, "#") {
			f.add(fields[0], fields[1:]...)
		}
	}
}

// named returns the subjects of one kind, sorted and without the kind.
func (f facts) named(kind string) (names []string) {
	for _, subject := range slices.Sorted(maps.Keys(f)) {
		if name, ok := strings.CutPrefix(subject, kind+" "); ok {
			names = append(names, name)
		}
	}
	return names
}

// property returns the value of a subject's first property NAME=VALUE that has a value, or "".
func (f facts) property(subject, name string) string {
	for _, p := range f[subject] {
		if value, ok := strings.CutPrefix(p, name+"="); ok && value != "" {
			return value
		}
	}
	return ""
}

// TestListOfPreviousRelease checks that the program and the repository still offer all that the previous release's list has,
// except for what the changelog's upgrade steps take back.
func TestListOfPreviousRelease(t *testing.T) {
	paths, _ := filepath.Glob("testdata/*.list")
	if len(paths) != 1 {
		t.Fatalf("want only the previous release's list, and found %v", paths)
	}
	text, err := os.ReadFile(paths[0])
	must(t, err)
	release := facts{}
	release.parse(text)
	source := readSource(t, repository)
	t.Run("command line", func(t *testing.T) {
		t.Parallel()
		now := facts{}
		now.addCommandLine(t, source)
		differences := now.lossesFrom(release, "command", "argument", "flag")
		for _, subject := range now.newRequirements(release) {
			differences = append(differences, difference{text: subject + " is new, but not optional"})
		}
		checkDifferences(t, differences, permittedNames["command line"])
		checkAccepted(t, today, now.keptFrom(release))
	})
	t.Run("files", func(t *testing.T) {
		now := facts{}
		now.addFiles(t, source)
		checkDifferences(t, now.lossesFrom(release, "variable", "struct", "alert", "chart"), permittedNames["files"])
	})
	t.Run("servers", func(t *testing.T) {
		t.Parallel()
		now := facts{}
		var routes []string
		for _, name := range release.named("route") {
			fields := strings.Fields(name)
			routes = append(routes, strings.Join(fields[2:], " "))
		}
		now.addServers(t, today, slices.Compact(slices.Sorted(slices.Values(routes))), release.named("operation"))
		checkDifferences(t, now.lossesFrom(release, "route", "operation", "output", "metric", "behaviour"), permittedNames["servers"])
	})
}

// lossesFrom returns a difference for each of a release's subjects of these kinds that f lacks, and for each lost property.
func (f facts) lossesFrom(release facts, kinds ...string) (losses []difference) {
	for _, kind := range kinds {
		for _, name := range release.named(kind) {
			subject := kind + " " + name
			if kind == "struct" && f.hasStructWith(release[subject]) {
				continue
			}
			if _, exists := f[subject]; !exists {
				losses = append(losses, difference{subject + " is gone", fmt.Sprintf("; it had %q", release[subject])})
				continue
			}
			for _, property := range f.missing(subject, release[subject]) {
				losses = append(losses, difference{subject + " has lost " + property, fmt.Sprintf("; it has %q", f[subject])})
			}
		}
	}
	return losses
}

// hasStructWith reports whether any struct has all these fields. Its name does not matter, because users never see it.
func (f facts) hasStructWith(fields []string) bool {
	return slices.ContainsFunc(f.named("struct"), func(name string) bool { return len(f.missing("struct "+name, fields)) == 0 })
}

// missing returns those of the properties that a subject lacks in f.
func (f facts) missing(subject string, properties []string) []string {
	return slices.DeleteFunc(slices.Clone(properties), func(p string) bool { return slices.Contains(f[subject], p) })
}

// keptFrom returns a release's subjects and properties that f still has.
func (f facts) keptFrom(release facts) facts {
	kept := facts{}
	for subject, properties := range release {
		if current, exists := f[subject]; exists {
			kept[subject] = slices.DeleteFunc(slices.Clone(properties), func(p string) bool { return !slices.Contains(current, p) })
		}
	}
	return kept
}

// TestWriteList writes a release's list, for `make generate ONLY=release-lists`. SHARDSTREAM_PROGRAM is the release's
// binary, SHARDSTREAM_TREE its source, and SHARDSTREAM_LIST the file to write.
func TestWriteList(t *testing.T) {
	path := os.Getenv("SHARDSTREAM_LIST")
	if path == "" {
		t.Skip("only for `make generate ONLY=release-lists`")
	}
	source, f := readSource(t, os.Getenv("SHARDSTREAM_TREE")), facts{}
	f.addCommandLine(t, source)
	f.addFiles(t, source)
	var targets []string
	for _, name := range source.literals(`^([A-Z][a-z]+)+$`) {
		targets = append(targets, kinesis+name, dynamoDB+name)
	}
	f.addServers(t, today, append(source.literals(`^(GET|POST|PUT|DELETE) [a-z/][^ %]*$`), ownRoutes...), targets)
	checkAccepted(t, today, f)
	if t.Failed() {
		return
	}
	text := "# What this release offered. `make generate ONLY=release-lists` wrote this file. Do not edit it.\n"
	for _, subject := range slices.Sorted(maps.Keys(f)) {
		text += strings.Join(append([]string{subject}, f[subject]...), "\t") + "\n"
	}
	must(t, os.WriteFile(path, []byte(text), 0o644))
}
