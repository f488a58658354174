package failback

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"shardstream/test/harness/proctest"
)

// withJava selects the real KCL and Spring, which `make test-outside ONLY=failover` installs.
var withJava = os.Getenv("SHARDSTREAM_CLIENTS") != ""

// startJava starts KCL 2 for one stream, one application of KCL 3 for the KCL's other streams, and one of Spring.
func (w *world) startJava(s *securedSite) (stops []func()) {
	trust := proctest.TrustStore(w.t, s.CAFile)
	start := func(module, class string, streams []string, options ...string) (stop func()) {
		line := proctest.Java(module, class, append(options, trust...)...)
		cmd := exec.Command(line[0], line[1:]...)
		cmd.Env = proctest.ClientEnv(adminKey, s.secret(), "ENDPOINT="+s.Endpoint(), "DYNAMODB="+s.Endpoint(),
			"STREAM="+strings.Join(streams, ","), "COPY="+springOutput, "RETRIEVAL=polling", "APPLICATION="+module, "WORKER="+s.name)
		cmd.Stdout = proctest.EachLine(w.process)
		_, err := cmd.StdinPipe() // the program runs while it is open
		must(w.t, err)
		p := proctest.Start(w.t, module, filepath.Join(s.Dir, module+".log"), cmd)
		w.t.Cleanup(func() {
			if w.t.Failed() {
				w.t.Logf("the log of %s at %s ends with:\n%.2000s", module, s.name, p.LastLines(8))
			}
		})
		return p.End
	}
	names := map[consumer][]string{}
	for _, st := range w.streams {
		names[st.consumer] = append(names[st.consumer], st.name)
	}
	return []func(){
		start("kcl2", "Worker", names[byKCL][:1]),
		start("kcl3", "Worker", names[byKCL][1:], "-DmultiStream=true", "-DdisableWorkerMetrics=true"),
		start("spring", "copier.Application", names[bySpring]),
	}
}
