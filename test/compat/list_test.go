package compat

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// facts is what a program offers. It maps each subject, such as "flag shardstream dev --listen", to its
// properties, such as "default=127.0.0.1:4567". A later program may add subjects and properties.
//
// A release's list in testdata has one line for each subject, with tabs before the properties.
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

// exceptions are the secure defaults of release ba39108, which end things that the first release
// offered. UPGRADING.md has the cure for each. An exception that no longer applies fails the test.
//
// One more secure default has no fact, because these tests listen only on loopback: on other addresses,
// `broker`, `gateway` and `dev` need authentication or --insecure. Their flags' defaults are unchanged.
var exceptions = map[string]*regexp.Regexp{
	"profiles need --pprof":           regexp.MustCompile(`^route dev admin GET /debug/pprof/`),
	"web pages need --cors-origin":    regexp.MustCompile(`^behaviour preflight of any origin$`),
	"signatures must cover the body":  regexp.MustCompile(`^behaviour signature with UNSIGNED-PAYLOAD$`),
	"the data directory is mode 0700": regexp.MustCompile(`^behaviour mode of the data directory$`),
}

// TestListsOfReleases checks that the program and the repository still offer all that each release's
// list has.
func TestListsOfReleases(t *testing.T) {
	paths, _ := filepath.Glob("testdata/*.list")
	if len(paths) < 2 {
		t.Fatalf("found only the lists %v", paths)
	}
	lists, all := make(map[string]facts), facts{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		must(t, err)
		lists[path] = facts{}
		lists[path].parse(text)
		all.parse(text)
	}
	compare := func(t *testing.T, now facts, kinds ...string) {
		for path, release := range lists {
			for _, kind := range kinds {
				for _, name := range release.named(kind) {
					subject := kind + " " + name
					if loss, why := now.lacks(subject, release[subject]), exceptionFor(subject); loss != "" && why == "" {
						t.Errorf("%s: %s %s", path, subject, loss)
					} else if loss == "" && why != "" && path == firstList {
						t.Errorf("%s is as in the first release, but %s", subject, why)
					}
				}
			}
		}
	}
	source := readSource(t, repository)
	t.Run("command line", func(t *testing.T) {
		t.Parallel()
		now := facts{}
		now.addCommandLine(t, source)
		compare(t, now, "command", "argument", "flag")
		for path, release := range lists {
			for _, subject := range now.newRequirements(release) {
				t.Errorf("%s: %s is new, but not optional", path, subject)
			}
		}
		checkAccepted(t, today, all)
	})
	t.Run("files", func(t *testing.T) {
		now := facts{}
		now.addFiles(t, source)
		compare(t, now, "variable", "struct", "alert", "chart")
	})
	t.Run("servers", func(t *testing.T) {
		t.Parallel()
		now := facts{}
		var routes []string
		for _, name := range all.named("route") {
			fields := strings.Fields(name)
			routes = append(routes, strings.Join(fields[2:], " "))
		}
		now.addServers(t, today, slices.Compact(slices.Sorted(slices.Values(routes))), all.named("operation"))
		compare(t, now, "route", "operation", "output", "metric", "behaviour")
	})
}

// firstList is the list of the release before the secure defaults.
const firstList = "testdata/3d19fef.list"

func exceptionFor(subject string) string {
	for name, subjects := range exceptions {
		if subjects.MatchString(subject) {
			return name
		}
	}
	return ""
}

// lacks describes what f lacks of a subject with these properties. It returns "" if f lacks nothing.
func (f facts) lacks(subject string, properties []string) string {
	missing := func(subject string) []string {
		return slices.DeleteFunc(slices.Clone(properties), func(p string) bool { return slices.Contains(f[subject], p) })
	}
	if strings.HasPrefix(subject, "struct ") { // any struct will do, because types can get other names
		for _, other := range f.named("struct") {
			if len(missing("struct "+other)) == 0 {
				return ""
			}
		}
	}
	if _, exists := f[subject]; !exists {
		return "is gone"
	}
	if lost := missing(subject); len(lost) > 0 {
		return fmt.Sprintf("has lost %q; it has %q", lost, f[subject])
	}
	return ""
}

// TestWriteList writes a release's list, for `make release-lists`. SHARDSTREAM_PROGRAM is the release's
// binary, SHARDSTREAM_TREE its source, and SHARDSTREAM_LIST the file to write.
func TestWriteList(t *testing.T) {
	path := os.Getenv("SHARDSTREAM_LIST")
	if path == "" {
		t.Skip("only for `make release-lists`")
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
	text := "# What this release offered. `make release-lists` wrote this file. Do not edit it.\n"
	for _, subject := range slices.Sorted(maps.Keys(f)) {
		text += strings.Join(append([]string{subject}, f[subject]...), "\t") + "\n"
	}
	must(t, os.WriteFile(path, []byte(text), 0o644))
}
