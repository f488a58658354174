package hosts

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"shardstream/test/harness/proctest"
)

const (
	accessPage     = "docs/deploy/access.md"
	clusterPage    = "docs/deploy/cluster.md"
	encryptionPage = "docs/deploy/encryption.md"
	productionPage = "docs/deploy/production.md"
	tlsPage        = "docs/deploy/tls.md"
	backupPage     = "docs/operate/backup.md"
	diskSpacePage  = "docs/operate/disk-space.md"
	operationsPage = "docs/operate/operations.md"
	upgradesPage   = "docs/operate/upgrades.md"
	serversPage    = "docs/reference/servers.md"
)

// listing returns the first code block of a page that contains a text. edits has pairs of an example value and its replacement.
func listing(t *testing.T, page, text string, edits ...string) string {
	t.Helper()
	content, err := os.ReadFile(proctest.Repository(page))
	must(t, err)
	for i, block := range strings.Split(string(content), "```") {
		if _, code, _ := strings.Cut(block, "\n"); i%2 == 1 && strings.Contains(code, text) {
			return strings.NewReplacer(edits...).Replace(code)
		}
	}
	t.Fatalf("%s has no code block with %q", page, text)
	return ""
}

// follow runs a code block as the operator. The block must select its profile itself.
func (s *systemdSite) follow(t *testing.T, page, text string, edits ...string) string {
	t.Helper()
	out := s.operator.run(t, "unset SHARDSTREAM_PROFILE\n"+listing(t, page, text, edits...))
	t.Logf("%s, %q:\n%s", page, text, out)
	return out
}

// hosts returns the addresses of the site's machines.
func (s *systemdSite) hosts() (addresses []string) {
	for _, m := range s.machines {
		addresses = append(addresses, m.address)
	}
	return addresses
}

// applyChange runs the manual's loop, and checks how many servers it restarts.
func (s *systemdSite) applyChange(t *testing.T, restarts int) {
	t.Helper()
	out := s.follow(t, clusterPage, "for host in", "10.0.0.1 10.0.0.2 10.0.0.3", strings.Join(s.hosts(), " "))
	if got := strings.Count(out, ": restarted "); got != restarts || strings.Contains(out, "warning:") {
		t.Fatalf("the loop restarted %d servers, want %d and no warning", got, restarts)
	}
}

// write creates a file in the operator's directory.
func (s *systemdSite) write(t *testing.T, name, content string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(s.dir, name), []byte(content), 0o600))
}

// addSettings adds the keys of a YAML text to the sections of the cluster's settings.
func (s *systemdSite) addSettings(t *testing.T, text string) {
	t.Helper()
	merged := map[string]map[string]any{"broker": {}, "gateway": {}}
	for _, source := range []string{s.operator.run(t, "cat cluster/settings.yaml"), text} {
		var sections map[string]map[string]any
		must(t, yaml.Unmarshal([]byte(source), &sections))
		for name, keys := range sections {
			maps.Copy(merged[name], keys)
		}
	}
	content, err := yaml.Marshal(merged)
	must(t, err)
	s.write(t, "cluster/settings.yaml", string(content))
}
