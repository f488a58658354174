package lake

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"shardstream/test/harness/proctest"
)

// StartNessie starts Nessie, which keeps its tables in the bucket Warehouse at s3URL. The server's URL
// is that of its Iceberg catalog, whose only warehouse is the default one. It forgets its tables when it ends.
func StartNessie(t *testing.T, s3URL string) *Server {
	t.Helper()
	jar, address, dir := tool(t, "nessie-quarkus-0.99.0-runner.jar"), proctest.Addresses(t, 1)[0], t.TempDir()
	_, port, _ := net.SplitHostPort(address)
	s := &Server{URL: "http://" + address + "/iceberg", name: "Nessie", ready: "/v1/config", log: filepath.Join(dir, "log"), env: Env(), args: java(t, dir, 21, 99)}
	const s3 = "nessie.catalog.service.s3.default-options."
	for _, setting := range []string{
		"quarkus.http.host=127.0.0.1", "quarkus.http.port=" + port, "quarkus.management.host=127.0.0.1", "quarkus.management.port=0",
		"quarkus.otel.sdk.disabled=true", "nessie.catalog.default-warehouse=tables", "nessie.catalog.warehouses.tables.location=s3://" + Warehouse + "/nessie",
		s3 + "endpoint=" + s3URL, s3 + "region=us-east-1", s3 + "path-style-access=true", s3 + "request-signing-enabled=false",
		s3 + "access-key=urn:nessie-secret:quarkus:lake", "lake.name=" + AccessKey, "lake.secret=" + SecretKey,
	} {
		s.args = append(s.args, "-D"+setting)
	}
	s.args, s.env = append(s.args, "-jar", jar), append(s.env, "AWS_EC2_METADATA_DISABLED=true", "NO_GCE_CHECK=true")
	s.Start(t)
	return s
}

var javaVersion = regexp.MustCompile(`JAVA_VERSION="(\d+)`)

// java returns the command of an installed Java whose version is in a range. dir takes its temporary files.
func java(t *testing.T, dir string, least, most int) []string {
	t.Helper()
	programs, _ := filepath.Glob("/usr/lib/jvm/*/bin/java")
	usual, _ := exec.LookPath("java")
	for _, program := range append([]string{filepath.Join(os.Getenv("JAVA21_HOME"), "bin/java"), usual}, programs...) {
		program, _ = filepath.EvalSymlinks(program)
		release, _ := os.ReadFile(filepath.Join(program, "../../release"))
		if m := javaVersion.FindSubmatch(release); m != nil {
			if version, _ := strconv.Atoi(string(m[1])); version >= least && version <= most {
				return []string{program, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g", "-Djava.io.tmpdir=" + dir}
			}
		}
	}
	t.Fatalf("found no Java %d: Spark needs 17, and Nessie 21 or later. Install them in /usr/lib/jvm, or use PATH and JAVA21_HOME", least)
	return nil
}
