package test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// find returns the matching files of the repository, at any depth. It skips what was installed or built.
func find(t *testing.T, matches func(path string) bool) (paths []string) {
	t.Helper()
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != ".." && isOutsideTree(d.Name()):
			return fs.SkipDir
		case !d.IsDir() && matches(path):
			paths = append(paths, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func isOutsideTree(folder string) bool {
	return strings.HasPrefix(folder, ".") || strings.HasPrefix(folder, "shardstream-") || slices.Contains([]string{"node_modules", "target", "bin"}, folder)
}

// TestDocsLinks checks that each link between pages of the documentation leads to an existing file,
// and to an existing heading if the link has an anchor.
func TestDocsLinks(t *testing.T) {
	pages := find(t, func(path string) bool { return strings.HasSuffix(path, ".md") })
	if deepest := "../gateway/delivery/channels/iceberg/DESIGN.md"; !slices.Contains(pages, deepest) {
		t.Errorf("%s is not among the pages", deepest)
	}
	link := regexp.MustCompile(`\]\(([^)#:]*)(#[^)]*)?\)`)
	checked := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllStringSubmatch(string(text), -1) {
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			checked++
			if strings.HasPrefix(page, "../docs/") && !strings.HasPrefix(target, "../docs/") {
				t.Errorf("%s links to %s, which the site lacks: name the path as code", page, m[1])
			}
			linked, err := os.ReadFile(target)
			if info, statErr := os.Stat(target); statErr == nil && info.IsDir() {
				continue
			}
			if err != nil {
				t.Errorf("%s links to %s, which does not exist", page, m[1])
			} else if m[2] != "" && !hasHeading(string(linked), m[2][1:]) {
				t.Errorf("%s links to %s%s, but there is no such heading", page, m[1], m[2])
			}
		}
	}
	if checked < 20 {
		t.Errorf("found only %d links", checked)
	}
}

// TestDocsIndexListsEveryPage also checks that the site's navigation has the index's groups and pages, in the same order.
func TestDocsIndexListsEveryPage(t *testing.T) {
	index, err := os.ReadFile("../docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range find(t, func(path string) bool { return strings.HasPrefix(path, "../docs/") && strings.HasSuffix(path, ".md") }) {
		if name := strings.TrimPrefix(page, "../docs/"); name != "README.md" && !bytes.Contains(index, []byte("]("+name+")")) {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
	settings, err := os.ReadFile("../tools/site/zensical.toml")
	if err != nil {
		t.Fatal(err)
	}
	entries := func(text []byte, groupOrPage string) (names []string) {
		for _, m := range regexp.MustCompile(groupOrPage).FindAllStringSubmatch(string(text), -1) {
			names = append(names, m[1]+m[2])
		}
		return names
	}
	want := append([]string{"README.md"}, entries(index, `\n## (.+)|\]\(([\w/-]+\.md)\)`)...)
	if got := entries(settings, `"([\w ]+)" = \[|"([\w/-]+\.md)"`); !slices.Equal(got, want) {
		t.Errorf("the navigation in tools/site/zensical.toml is\n%q, but docs/README.md has\n%q", got, want)
	}
}

// hasHeading reports whether a page has a heading with this anchor.
func hasHeading(text, anchor string) bool {
	for line := range strings.Lines(text) {
		title, is := strings.CutPrefix(strings.TrimLeft(line, "#"), " ")
		if is && strings.HasPrefix(line, "#") && slug(title) == anchor {
			return true
		}
	}
	return false
}

// slug returns the anchor that GitHub gives a heading.
func slug(title string) string {
	title = strings.ReplaceAll(strings.ToLower(strings.TrimSpace(title)), " ", "-")
	return regexp.MustCompile(`[^\p{L}\p{N}_-]`).ReplaceAllString(title, "")
}

// TestThreatModelNamesItsTests checks that each claim in the threat model names a test that exists.
// A claim is a table row. It names its tests in an HTML comment, which readers of the manual do not see.
func TestThreatModelNamesItsTests(t *testing.T) {
	var defined []byte
	for _, path := range find(t, func(path string) bool { return strings.HasSuffix(path, ".mk") || strings.HasSuffix(path, "_test.go") }) {
		text, _ := os.ReadFile(path)
		defined = append(defined, text...)
	}
	page, err := os.ReadFile("../docs/reference/threat-model.md")
	if err != nil {
		t.Fatal(err)
	}
	tableBody := regexp.MustCompile(`(?m)^\| ---.*\n((?:\|.*\n)+)`)
	var claims []string
	for _, m := range tableBody.FindAllStringSubmatch(string(page), -1) {
		claims = slices.AppendSeq(claims, strings.Lines(m[1]))
	}
	if len(claims) < 20 {
		t.Fatalf("found only %d claims", len(claims))
	}
	testsComment := regexp.MustCompile(`<!-- tests: (.+?) -->`)
	for _, claim := range claims {
		tests := testsComment.FindStringSubmatch(claim)
		if tests == nil {
			t.Errorf("this claim has no <!-- tests: NAME, NAME --> comment: %s", claim)
			continue
		}
		for name := range strings.SplitSeq(tests[1], ",") {
			name = strings.TrimSpace(name)
			want := "\nfunc " + name + "(t "
			if target, ok := strings.CutPrefix(name, "make "); ok {
				want = "\n" + strings.Replace(target, " ONLY=", ".", 1) + ":"
			}
			if name == "" || !bytes.Contains(defined, []byte(want)) {
				t.Errorf("there is no test %q for %s", name, claim)
			}
		}
	}
}
