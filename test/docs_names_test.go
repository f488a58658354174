package test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

var pageName = regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)

// checkNamedPages checks each page and anchor that a text names, and returns their number.
func checkNamedPages(t *testing.T, source, text string) int {
	t.Helper()
	names := pageName.FindAllStringSubmatch(text, -1)
	for _, m := range names {
		page, err := os.ReadFile("../" + m[1])
		if err != nil || m[2] != "" && !hasHeading(string(page), m[2]) {
			t.Errorf("%s names %s, which does not exist", source, m[0])
		}
	}
	return len(names)
}

// TestDocsThatSourcesNameExist covers alerts, messages and comments.
func TestDocsThatSourcesNameExist(t *testing.T) {
	kinds := strings.Fields(".go .json .mk .py .service .sh .tpl .ts .tsx .txt .yaml")
	checked := 0
	for _, path := range find(t, func(path string) bool { return slices.Contains(kinds, filepath.Ext(path)) }) {
		text, err := os.ReadFile(path)
		testkit.Must(t, err)
		checked += checkNamedPages(t, path, string(text))
	}
	if checked < 100 {
		t.Errorf("found only %d names of pages", checked)
	}
}
