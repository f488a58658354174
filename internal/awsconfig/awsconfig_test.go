package awsconfig

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/config"

	"shardstream/test/harness/testkit"
)

// isolate hides the user's AWS settings, and returns the path of a credentials file that does not exist yet.
func isolate(t *testing.T) string {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	return file
}

func TestFailedRenewalIsReportedAndRepeated(t *testing.T) {
	isolate(t)
	var issued atomic.Value // the key that STS issues, or "" during its outage
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if issued.Load() == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
			<AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
			issued.Load(), time.Now().Add(50*time.Second).UTC().Format(time.RFC3339))
	}))
	defer sts.Close()
	token := filepath.Join(t.TempDir(), "token")
	testkit.Must(t, os.WriteFile(token, []byte("token"), 0o600))
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::000000000000:role/r")
	cfg, err := Load(t.Context(), config.WithRegion("us-east-1"), config.WithBaseEndpoint(sts.URL), config.WithRetryMaxAttempts(1))
	testkit.Must(t, err)
	for _, key := range []string{"A", "", "B"} {
		issued.Store(key)
		if got, err := cfg.Credentials.Retrieve(t.Context()); got.AccessKeyID != key || (err != nil) != (key == "") {
			t.Errorf("STS issues %q: got the key %q and the error %v", key, got.AccessKeyID, err)
		}
	}
}

func TestCredentialsFollowTheirFile(t *testing.T) {
	file := isolate(t)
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
