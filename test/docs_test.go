package test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestDocsLinks checks that each link between pages of the documentation leads to an existing file,
// and to an existing heading if the link has an anchor.
func TestDocsLinks(t *testing.T) {
	var pages []string
	for _, pattern := range []string{"../*.md", "../docs/*.md", "../*/DESIGN.md", "../*/*/DESIGN.md"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, found...)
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
func TestThreatModelNamesItsTests(t *testing.T) {
	var defined []byte
	for _, pattern := range []string{"../Makefile", "../*/*_test.go", "../*/*/*_test.go"} {
		paths, _ := filepath.Glob(pattern)
		for _, path := range paths {
			text, _ := os.ReadFile(path)
			defined = append(defined, text...)
		}
	}
	page, err := os.ReadFile("../docs/security.md")
	claims := regexp.MustCompile(`(?m)^\| [A-Z0-9][^|]+\|[^|\n]+\|([^|\n]*)\|$`).FindAllStringSubmatch(string(page), -1)
	if len(claims) < 20 {
		t.Fatalf("found only %d claims: %v", len(claims), err)
	}
	for _, claim := range claims {
		for name := range strings.SplitSeq(claim[1], ",") {
			name = strings.Trim(name, "` ")
			want := "\nfunc " + name + "(t "
			if target, ok := strings.CutPrefix(name, "make "); ok {
				want = "\n" + target + ":"
			}
			if name == "" || !bytes.Contains(defined, []byte(want)) {
				t.Errorf("there is no test %q for %s", name, claim[0])
			}
		}
	}
}
