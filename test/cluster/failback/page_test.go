package failback

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// page is the path of a page of the manual.
type page string

const currentPage page = "docs/operate/disaster-recovery.md"

// codeBlocks returns the page's code blocks in one language, between a heading and the next one.
func (p page) codeBlocks(t *testing.T, heading, language string) (blocks []string) {
	t.Helper()
	content, err := os.ReadFile(proctest.Repository(string(p)))
	must(t, err)
	_, section, _ := strings.Cut(string(content), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s block below the heading %q", p, language, heading)
	}
	return blocks
}

// commands returns the command lines below a heading. It requires their number, and that each names its site.
func (p page) commands(t *testing.T, heading string, want int) (lines []string) {
	t.Helper()
	for line := range strings.Lines(strings.Join(p.codeBlocks(t, heading, "sh"), "")) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		if strings.Count(line, "shardstream ") != 1 || !strings.Contains(line, "--profile site-") {
			t.Fatalf("want one command that names its site: %s", line)
		}
		lines = append(lines, line)
	}
	if len(lines) != want {
		t.Fatalf("%q has the commands %q, want %d", heading, lines, want)
	}
	return lines
}
