package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// signedKeys has three access keys: one for everything, one with a session token, and one that may
// only put to one stream.
const signedKeys = `
keys:
  - {access-key: AKIDADMIN, secret-key: wJalrXUtnFEMI/K7MDENG+admin}
  - {access-key: ASIASESSION, secret-key: session/+secret, session-token: "token+/=="}
  - access-key: AKIDWRITER
    secret-key: writer
    user: writer
    actions: [Put*]
    streams: [orders]
`

var adminEnv = []string{"AWS_ACCESS_KEY_ID=AKIDADMIN", "AWS_SECRET_ACCESS_KEY=wJalrXUtnFEMI/K7MDENG+admin"}

// startSigned runs a node that requires signatures. write replaces the node's credentials file.
func startSigned(t *testing.T, args ...string) (n *node, write func(text string)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keys.yaml")
	write = func(text string) {
		t.Helper()
		must(t, os.WriteFile(path+"~", []byte(text), 0o600))
		must(t, os.Rename(path+"~", path))
	}
	write(signedKeys)
	return start(t, append([]string{"--ephemeral", "--auth", "sigv4", "--credentials", path}, args...)...), write
}

// TestSmokeSignedBoto3 runs boto3 against a node that requires signatures, with good and bad credentials.
func TestSmokeSignedBoto3(t *testing.T) {
	t.Parallel()
	n, _ := startSigned(t, "--transition-delay", "100ms")
	runClient(t, n, "python/check.py", adminEnv...)
	runClient(t, n, "python/refused.py")
}

// TestSmokeSignedJSSDK checks the signatures of the JS SDK, which signs :authority over HTTP/2.
func TestSmokeSignedJSSDK(t *testing.T) {
	t.Parallel()
	n, _ := startSigned(t, "--transition-delay", "100ms")
	runClient(t, n, "js/check.mjs", adminEnv...)
	runClient(t, n, "js/refused.mjs")
}

func TestSmokeSignedAWSCLI(t *testing.T) {
	t.Parallel()
	cli := pythonTool(t, "aws")
	n, _ := startSigned(t, "--stream", "orders")
	list := func(env ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), cli, "kinesis", "list-streams", "--endpoint-url", n.endpoint)
		cmd.Env = clientEnv(env...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := list(adminEnv...); err != nil || !strings.Contains(out, `"orders"`) {
		t.Errorf("%v: %s", err, out)
	}
	if out, err := list(adminEnv[0], "AWS_SECRET_ACCESS_KEY=wrong"); err == nil || !strings.Contains(out, "(InvalidSignatureException)") {
		t.Errorf("a wrong secret: %v: %s", err, out)
	}
	if out, err := list(); err == nil || !strings.Contains(out, "(UnrecognizedClientException)") {
		t.Errorf("an unknown key: %v: %s", err, out)
	}
}

// TestSmokeSignedGoSDK checks signatures, permissions and the removal of a key from the credentials file.
func TestSmokeSignedGoSDK(t *testing.T) {
	n, write := startSigned(t, "--stream", "orders:2", "--stream", "other")
	as := func(access, secret, token string) *kinesis.Client {
		return client(n.endpoint, once, func(o *kinesis.Options) {
			o.Credentials = credentials.NewStaticCredentialsProvider(access, secret, token)
		})
	}
	put := func(c *kinesis.Client, stream string) error {
		_, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: &stream, PartitionKey: aws.String("k"), Data: []byte("x")})
		return err
	}
	mustBe := func(what string, err error, code string) {
		t.Helper()
		if proctest.Code(err) != code || code == "" && err != nil {
			t.Errorf("%s: %v, want %q", what, err, code)
		}
	}
	writer := as("AKIDWRITER", "writer", "")
	mustBe("admin", put(as("AKIDADMIN", "wJalrXUtnFEMI/K7MDENG+admin", ""), "orders"), "")
	mustBe("session", put(as("ASIASESSION", "session/+secret", "token+/=="), "orders"), "")
	mustBe("session without its token", put(as("ASIASESSION", "session/+secret", ""), "orders"), "UnrecognizedClientException")
	mustBe("wrong secret", put(as("AKIDADMIN", "wrong", ""), "orders"), "InvalidSignatureException")
	mustBe("unknown key", put(as("dev", "dev", ""), "orders"), "UnrecognizedClientException")
	mustBe("writer", put(writer, "orders"), "")
	mustBe("writer elsewhere", put(writer, "other"), "AccessDeniedException")
	_, err := writer.ListShards(t.Context(), &kinesis.ListShardsInput{StreamName: aws.String("orders")})
	mustBe("writer reads", err, "AccessDeniedException")

	write("keys: []")
	proctest.Eventually(t, func() error {
		if put(writer, "orders") == nil {
			return errors.New("the removed key is still accepted")
		}
		return nil
	})
	mustBe("taken out", put(writer, "orders"), "UnrecognizedClientException")
}
