package proctest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// SourceRole is the name of the role that SourceRoles defines.
const SourceRole = "source"

// SourceRoles writes a file for --delivery-roles, and returns its path. SourceRole may mirror all streams and
// tables at the endpoint, with the key of Client. Each of more is another role, as one line of YAML.
func SourceRoles(t *testing.T, endpoint string, more ...string) string {
	t.Helper()
	text := fmt.Sprintf(`roles:
  - arn: arn:aws:iam::000000000000:role/%s
    access-key: dev
    secret-key: s
    region: us-east-1
    kinesis: {endpoint: %q, streams: ["*"]}
`, SourceRole, endpoint)
	for _, role := range more {
		text += "  - " + role + "\n"
	}
	path := filepath.Join(t.TempDir(), "roles.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
