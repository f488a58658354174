package proctest

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
)

// Java returns the command line that runs a class of a module of test/clients/java.
// Its options save memory and CPU time, because several JVMs run at the same time.
func Java(module, class string, options ...string) []string {
	target := Repository("test", "clients", "java", module, "target")
	program := "java"
	if module == "spark" {
		program = Java17()
	}
	args := append([]string{program, "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"}, options...)
	return append(args, "-cp", filepath.Join(target, module+".jar")+":"+filepath.Join(target, "lib", "*"), class)
}

// Java17 returns the path of Debian's Java 17, because Spark 3 runs on no later one.
func Java17() string {
	return "/usr/lib/jvm/java-17-openjdk-" + runtime.GOARCH + "/bin/java"
}

// TrustStore puts a certificate into a Java trust store, and returns the options
// that make a JVM trust the certificate.
func TrustStore(t *testing.T, certificate string) []string {
	t.Helper()
	store := filepath.Join(t.TempDir(), "trust.p12")
	out, err := exec.CommandContext(t.Context(), "keytool", "-importcert", "-noprompt", "-alias", "shardstream",
		"-file", certificate, "-keystore", store, "-storepass", "changeit").CombinedOutput()
	if err != nil {
		t.Fatalf("keytool: %v\n%s", err, out)
	}
	return []string{"-Djavax.net.ssl.trustStore=" + store, "-Djavax.net.ssl.trustStorePassword=changeit"}
}
