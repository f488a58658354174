package e2e

import "testing"

func TestProtectedStreamKeepsItsRecords(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 1)
	j.expect(0, "", "stream retention s 7d")
	j.expect(0, "", "stream protect s")
	for _, deletion := range []string{"retention s 24h", "retention s --max-size 1MiB", "trim s --before now", "delete s"} {
		j.expect(1, "shardstream stream unprotect s", "stream "+deletion+" --yes")
	}
	j.expect(0, `"retentionHours": 168`, "stream retention s --json")
	j.expect(0, `"retentionHours": 192`, "stream retention s 8d --json")
	j.expect(0, "", "stream unprotect s")
	j.expect(0, `"retentionHours": 24`, "stream retention s 24h --yes --json")
}
