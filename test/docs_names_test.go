package test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

var pageName = regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)

// checkNamedPages checks each page and anchor that a text names, and returns their number. If the text is from a
// release, a page may have moved, provided that each anchor links to the heading of the same name. TestDocsLinks follows those links.
func checkNamedPages(t *testing.T, source, text string, released bool) int {
	t.Helper()
	names := pageName.FindAllStringSubmatch(text, -1)
	for _, m := range names {
		path, anchor := "../"+m[1], m[2]
		link := `\]\(\w+/[\w-]+\.md\)`
		if anchor != "" {
			link = `<a id="` + anchor + `"></a>\[.+\]\(.+#` + anchor + `\)`
		}
		page, err := os.ReadFile(path)
		switch {
		case err != nil || anchor != "" && !hasHeading(string(page), anchor):
			t.Errorf("%s names %s, which does not exist", source, m[0])
		case isMoved(path) && !released:
			t.Errorf("%s names %s, which has moved", source, m[0])
		case isMoved(path) && !regexp.MustCompile(link).Match(page):
			t.Errorf("%s names %s, which does not link to its new place", source, m[0])
		}
	}
	return len(names)
}

// TestDocsThatSourcesNameExist covers today's alerts, messages and comments.
func TestDocsThatSourcesNameExist(t *testing.T) {
	kinds := strings.Fields(".go .json .mk .py .service .sh .tpl .ts .tsx .txt .yaml")
	checked := 0
	for _, path := range find(t, func(path string) bool { return slices.Contains(kinds, filepath.Ext(path)) }) {
		text, err := os.ReadFile(path)
		testkit.Must(t, err)
		checked += checkNamedPages(t, path, string(text), false)
	}
	if checked < 100 {
		t.Errorf("found only %d names of pages", checked)
	}
}

// TestDocsThatReleasesNameExist covers the alerts and messages of the releases, whose users read today's manual.
func TestDocsThatReleasesNameExist(t *testing.T) {
	list, err := os.ReadFile("../tools/make/releases.mk")
	testkit.Must(t, err)
	releases := regexp.MustCompile(`[0-9a-f]{40}`).FindAllString(string(list), -1)
	if len(releases) < 3 {
		t.Fatalf("found only the releases %s", releases)
	}
	comment := regexp.MustCompile(`(?m)^\s*(//|#).*`)
	for _, commit := range releases {
		lines, err := exec.CommandContext(t.Context(), "git", "-C", "..", "grep", "-hIF", "docs/", commit, "--",
			":!*.md", ":!*_test.*", ":!test", ":!*.test.*", ":!*.mk").CombinedOutput()
		if err != nil && os.Getenv("CI") == "" {
			t.Skip("needs the commits of the releases (git fetch --unshallow)")
		}
		if checkNamedPages(t, "release "+commit[:7], comment.ReplaceAllString(string(lines), ""), true) < 20 {
			t.Errorf("found too few names of pages in %s: %v\n%s", commit, err, lines)
		}
	}
}
