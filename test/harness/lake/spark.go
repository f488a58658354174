package lake

import (
	"bytes"
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

//go:embed spark/Sql.java
var sparkProgram []byte

// Spark runs SQL statements in one local Spark. catalogs has the URL of each catalog's name. Spark
// returns a line for each statement: its rows, or its error.
func Spark(t *testing.T, s3 *Server, catalogs map[string]string, statements []string) []string {
	t.Helper()
	jars, dir := tool(t, "spark/*"), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Sql.java"), sparkProgram, 0o600); err != nil {
		t.Fatal(err)
	}
	args := append(java(proctest.Java17(), dir), "-cp", jars)
	for _, name := range []string{"java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "sun.nio.ch", "sun.util.calendar"} {
		args = append(args, "--add-opens=java.base/"+name+"=ALL-UNNAMED")
	}
	for name, url := range catalogs {
		for _, setting := range []string{"=org.apache.iceberg.spark.SparkCatalog", ".type=rest", ".uri=" + url, ".s3.endpoint=" + s3.URL, ".s3.path-style-access=true"} {
			args = append(args, "-Dspark.sql.catalog."+name+setting)
		}
	}
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), args[0], append(append(args[1:], "Sql.java"), statements...)...)
	cmd.Dir, cmd.Stderr = dir, &log
	cmd.Env = append(append(os.Environ(), Env()...), "SPARK_LOCAL_IP=127.0.0.1", "AWS_EC2_METADATA_DISABLED=true")
	out, err := cmd.Output()
	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	if err != nil || len(lines) != len(statements) {
		t.Fatalf("Spark: %v\n%s\n%s", err, out, &log)
	}
	return lines
}
