package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"shardstream/test/harness/proctest"
)

// withKCL reports whether the site failover runs real KCL applications, as under `make test-outside ONLY=failover`.
// Otherwise workOnLeases stands in for them.
func withKCL() bool {
	installed := func(module string) bool {
		_, err := os.Stat(proctest.Repository(".cache", "clients", module+".installed"))
		return err == nil
	}
	return os.Getenv("SHARDSTREAM_CLIENTS") != "" && installed("kcl2") && installed("kcl3")
}

// startKCL starts KCL 2 for the first stream whose consumer has leases, and one application of KCL 3 for the others.
func (s *failoverSite) startKCL(streams []string) {
	if !withKCL() {
		return
	}
	var leased []string
	for i := byLeases; i < len(streams); i += consumerKinds {
		leased = append(leased, streams[i])
	}
	s.startWorker("kcl2", leased[:1])
	if len(leased) > 1 {
		s.startWorker("kcl3", leased[1:], "-DmultiStream=true")
	}
}

func (s *failoverSite) startWorker(module string, streams []string, options ...string) {
	target := proctest.Repository("test", "clients", "java", module, "target")
	options = append(options, "-Xmx256m", "-XX:TieredStopAtLevel=1", "-DdisableWorkerMetrics=true",
		"-cp", filepath.Join(target, module+".jar")+":"+filepath.Join(target, "lib", "*"), "Worker")
	cmd := exec.Command("java", options...)
	cmd.Env = append(clientEnv(), "ENDPOINT="+s.Endpoint(), "DYNAMODB="+s.Endpoint(), "STREAM="+strings.Join(streams, ","),
		"RETRIEVAL=polling", "APPLICATION="+module, "WORKER="+s.Endpoint())
	cmd.Stdout = &workerOutput{handled: s.handled}
	_, err := cmd.StdinPipe() // the worker runs while it is open
	must(s.t, err)
	s.kcl = append(s.kcl, proctest.Start(s.t, module, filepath.Join(s.t.TempDir(), module+".log"), cmd))
}

func (s *failoverSite) killKCL() {
	for _, worker := range s.kcl {
		worker.Kill(s.t)
	}
	s.kcl = nil
}

// workerOutput collects the records that test/clients/java/kcl prints.
type workerOutput struct {
	handled *handled
	rest    string
}

func (w *workerOutput) Write(b []byte) (int, error) {
	lines := strings.Split(w.rest+string(b), "\n")
	w.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		if fields := strings.SplitN(line, " ", 6); len(fields) == 6 && fields[0] == "record" {
			w.handled.add(fields[5])
		}
	}
	return len(b), nil
}
