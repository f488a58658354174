package deploy

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// TestVersionHasOneSource compares the program and each copy of the version with cmd/shardstream/VERSION.
func TestVersionHasOneSource(t *testing.T) {
	version := strings.TrimSpace(read(t, "cmd/shardstream/VERSION"))
	// deb, rpm, Python and npm each spell a prerelease differently.
	if !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(version) {
		t.Errorf("the version %q is not three numbers", version)
	}
	if out, _, _ := proctest.Command(program, nil, "version"); !strings.HasPrefix(out, "shardstream "+version+" ") {
		t.Errorf("the program prints %q, want %s", out, version)
	}
	for file, keys := range map[string][]string{
		"deploy/helm/shardstream/Chart.yaml":   {"version", "appVersion"},
		"deploy/helm/shardstream/values.yaml":  {"  tag"},
		"deploy/kubernetes/kustomization.yaml": {"    newTag"},
	} {
		for _, key := range keys {
			if line := key + ": " + version; !strings.Contains(read(t, file), "\n"+line+"\n") {
				t.Errorf("%s lacks the line %q", file, line)
			}
		}
	}
	if member := `"version": "` + version + `"`; !strings.Contains(read(t, "package.json"), member) {
		t.Errorf("package.json lacks %s", member)
	}
	// The pages name files and images, such as shardstream-linux-x64-1.0.0.tgz.
	pages, _ := fs.Glob(os.DirFS(root), "docs/*/*.md")
	for _, page := range append(pages, "README.md", "docs/README.md") {
		for _, m := range regexp.MustCompile(`shardstream[-_:](?:\w+-)*(\d+\.\d+\.\d+)`).FindAllStringSubmatch(read(t, page), -1) {
			if m[1] != version {
				t.Errorf("%s names %s, want %s", page, m[0], version)
			}
		}
	}
}
