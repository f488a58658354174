package lake

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// MinIO is an S3 server whose keys can have policies. AccessKey has all rights.
type MinIO struct{ *Server }

// MinIOReady is the path that returns 200 once MinIO serves.
const MinIOReady = "/minio/health/cluster"

// MinIOCommand returns MinIO's command line and environment variables.
func MinIOCommand(t *testing.T, address, dir string) (args, env []string) {
	t.Helper()
	args = []string{tool(t, "minio/bin/minio"), "server", "--quiet", "--address", address, dir}
	env = []string{"HOME=" + t.TempDir(), "MINIO_ROOT_USER=" + AccessKey, "MINIO_ROOT_PASSWORD=" + SecretKey, "MINIO_BROWSER=off", "MINIO_UPDATE=off"}
	return args, env
}

// StartMinIO starts MinIO with the given buckets. Unlike versitygw, it does not keep objects as plain files.
func StartMinIO(t *testing.T, buckets ...string) MinIO {
	t.Helper()
	address := proctest.Addresses(t, 1)[0]
	m := MinIO{&Server{
		URL: "http://" + address, Dir: t.TempDir(), name: "MinIO", ready: MinIOReady, log: filepath.Join(t.TempDir(), "log"),
	}}
	m.args, m.env = MinIOCommand(t, address, m.Dir)
	m.Start(t)
	for _, name := range buckets {
		m.client(t, "mb", "minio/"+name)
	}
	return m
}

// AddKey returns a new access key that has an IAM policy. Its secret is SecretKey.
func (m MinIO) AddKey(t *testing.T, policy []byte) string {
	t.Helper()
	key, file := rand.Text()[:20], filepath.Join(t.TempDir(), "policy.json")
	if err := os.WriteFile(file, policy, 0o600); err != nil {
		t.Fatal(err)
	}
	m.client(t, "admin", "user", "svcacct", "add", "minio", AccessKey, "--access-key", key, "--secret-key", SecretKey, "--policy", file)
	return key
}

func (m MinIO) client(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), tool(t, "minio/bin/mc"), append([]string{"--config-dir", t.TempDir()}, args...)...)
	cmd.Env = append(os.Environ(), "MC_HOST_minio="+strings.Replace(m.URL, "//", "//"+AccessKey+":"+SecretKey+"@", 1))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("mc %v: %v\n%s", args, err, out)
	}
}
