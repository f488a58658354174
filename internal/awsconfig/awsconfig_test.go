package awsconfig

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

func TestCredentialsFollowTheirFile(t *testing.T) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	cfg, err := Load(t.Context())
	testkit.Must(t, err)
	profile := func(key string) string {
		return "[default]\naws_access_key_id = " + key + "\naws_secret_access_key = s\n"
	}
	for _, step := range []struct{ name, text, key, problem string }{
		{"created after the start", profile("A"), "A", "<nil>"},
		{"rotated", profile("B"), "B", "<nil>"},
		{"emptied", "", "B", "has no key"},
		{"half written", profile("C")[:32], "B", "previous key stays"},
		{"saved on Windows", strings.ReplaceAll(profile("D"), "\n", "\r\n"), "D", "<nil>"},
	} {
		testkit.Must(t, os.WriteFile(file+".new", []byte(step.text), 0o600))
		testkit.Must(t, os.Rename(file+".new", file))
		keys, err := cfg.Credentials.Retrieve(t.Context())
		problem := fmt.Sprint(cfg.Credentials.(*Credentials).Problem())
		if err != nil || keys.AccessKeyID != step.key || !strings.Contains(problem, step.problem) {
			t.Errorf("%s: got the key %q, the error %v and the problem %s", step.name, keys.AccessKeyID, err, problem)
		}
	}
}
