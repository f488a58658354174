// Package lake gives tests a real S3 server, real Iceberg catalogs, Spark, and a proxy that makes the servers fail.
//
// `make test-outside ONLY=lake` installs the servers, and names their folder in SHARDSTREAM_LAKE. Without that
// variable, a test that needs one of them is skipped.
package lake

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

const (
	AccessKey = "lake"
	SecretKey = "lake-secret"
	// Warehouse is the bucket in which the catalog keeps its tables.
	Warehouse = "warehouse"
)

// Env returns the variables with which AWS's SDKs can use the S3 server.
func Env() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey, "AWS_REGION=us-east-1"}
}

func tool(t *testing.T, name string) string {
	t.Helper()
	dir := os.Getenv("SHARDSTREAM_LAKE")
	if dir == "" {
		t.Skip("needs the servers of `make test-outside ONLY=lake`")
	}
	return filepath.Join(dir, name)
}

// Python returns the path of an interpreter that has PyIceberg, pyarrow and DuckDB.
func Python(t *testing.T) string { return tool(t, "venv/bin/python") }

// Server is a process that keeps its address and its data when it starts again.
type Server struct {
	URL string
	Dir string // of the S3 server: each folder is a bucket, and each file an object

	*proctest.Process // the current run
	name, ready, log  string
	args, env         []string
}

// Start starts the server again after Kill, and waits until it serves.
func (s *Server) Start(t *testing.T) {
	t.Helper()
	cmd := exec.Command(s.args[0], s.args[1:]...)
	cmd.Env = append(os.Environ(), s.env...)
	s.Process = proctest.Start(t, s.name, s.log, cmd)
	s.AwaitReady(t, &http.Client{Timeout: 10 * time.Second}, s.URL+s.ready)
}

// StartS3 starts versitygw with the bucket Warehouse and the given buckets.
func StartS3(t *testing.T, buckets ...string) *Server {
	t.Helper()
	program, address := tool(t, "versitygw"), proctest.Addresses(t, 1)[0]
	s := &Server{URL: "http://" + address, Dir: t.TempDir(), name: "versitygw", ready: "/_health", log: filepath.Join(t.TempDir(), "log")}
	for _, name := range append(buckets, Warehouse) {
		if err := os.MkdirAll(filepath.Join(s.Dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	s.args = []string{program, "--port", address, "--access", AccessKey, "--secret", SecretKey, "--health", s.ready, "--quiet", "--keep-alive", "posix", s.Dir}
	s.Start(t)
	return s
}

// StartCatalog starts Apache's REST catalog, which keeps its tables in the bucket Warehouse of s3.
// It listens on all interfaces, so `make test-outside ONLY=lake` uses a network namespace if it can.
func StartCatalog(t *testing.T, s3 *Server) *Server {
	t.Helper()
	jar, address, dir := tool(t, "iceberg-open-api-1.10.1.jar"), proctest.Addresses(t, 1)[0], t.TempDir()
	_, port, _ := net.SplitHostPort(address)
	s := &Server{
		URL: "http://" + address, Dir: dir, name: "the catalog", ready: "/v1/config", log: filepath.Join(dir, "log"),
		args: []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Djava.io.tmpdir=" + dir, "-jar", jar},
		env: append(Env(),
			"CATALOG_REST_PORT="+port, "CATALOG_URI=jdbc:sqlite:"+filepath.Join(dir, "catalog.db"), "CATALOG_CLIENTS=1", "CATALOG_WAREHOUSE=s3://"+Warehouse+"/",
			"CATALOG_IO__IMPL=org.apache.iceberg.aws.s3.S3FileIO", "CATALOG_S3_ENDPOINT="+s3.URL, "CATALOG_S3_PATH__STYLE__ACCESS=true"),
	}
	s.Start(t)
	return s
}
