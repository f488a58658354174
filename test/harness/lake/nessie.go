package lake

import (
	"net"
	"path/filepath"
	"testing"

	"shardstream/test/harness/proctest"
)

// StartNessie starts Nessie, which keeps its tables in the bucket Warehouse at s3URL. The server's URL
// is that of its Iceberg catalog, whose only warehouse is the default one. It forgets its tables when it ends.
func StartNessie(t *testing.T, s3URL string) *Server {
	t.Helper()
	jar, address, dir := tool(t, "nessie-quarkus-0.99.0-runner.jar"), proctest.Addresses(t, 1)[0], t.TempDir()
	_, port, _ := net.SplitHostPort(address)
	s := &Server{URL: "http://" + address + "/iceberg", name: "Nessie", ready: "/v1/config", log: filepath.Join(dir, "log"), env: Env(), args: java("java", dir)}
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

// java returns the command that starts the Java at program. dir takes its temporary files.
func java(program, dir string) []string {
	return []string{program, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g", "-Djava.io.tmpdir=" + dir}
}
