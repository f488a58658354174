package e2e

import (
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

func TestWorkKeepsStdoutForJSON(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 2)
	stdout, stderr, status := proctest.Command(program, nil, "work", "q", "--endpoint", j.endpoint, "--until-empty", "--json",
		"--", "sh", "-c", `read -r n; echo "job $n"; exit $n`)
	if status != 1 || strings.Join(strings.Fields(stdout), "") != `{"acknowledged":1,"failed":1}` || !strings.Contains(stderr, "job 0") {
		t.Errorf("status %d, stdout %q, stderr %q", status, stdout, stderr)
	}
}
