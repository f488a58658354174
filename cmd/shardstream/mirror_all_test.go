package main

import "testing"

func TestDrillFailsOnlyForAnUnusualRisk(t *testing.T) {
	t.Parallel()
	const drill = "mirror promote --all --dry-run"
	list := func(mirror string) string {
		return `200{"mirrors":[{"stream":"orders","role":"far","state":"COPYING","pollMs":1000,` + mirror + `}]}`
	}
	startScript(t, list(`"lagSeconds":1`)).expect(t, drill, exitOK, "nothing was changed", `orders +yes +loses`)
	startScript(t, list(`"lagSeconds":300`)).expect(t, drill, exitFailure, "1 risk beyond the usual lag")
	startScript(t, list(`"lagSeconds":300`)).expect(t, drill+" --accept-loss records", exitOK, `orders +NO +loses`)
	startScript(t, list(`"coverage":{"atMs":5,"count":1,"streams":["clicks"]}`)).expect(t, drill, exitFailure, "1 risk beyond the usual lag")
	startScript(t, `200{"mirrors":[]}`).expect(t, drill, exitFailure, "has no such mirror")
}

func TestReplacementNeedsTheNumberOfDiscardedRecords(t *testing.T) {
	t.Parallel()
	const replace = "mirror create orders --role far --replace"
	const discards = `200{"relation":"sourcePromotedLast","shards":[{"shard":"s0","diverged":5,"firstDiverged":"49"}],"deadLetters":2}`
	startScript(t, discards).expect(t, replace+" --dry-run", exitOK, "would replace the stream, discarding 5 records")
	startScript(t, discards).expect(t, replace+" --dry-run --json", exitOK, `"firstDiverged": "49"`)
	refused := startScript(t, discards).expect(t, replace+" --accept-loss 8 --yes", exitFailure, "Nothing was changed.* --accept-loss 7")
	if len(refused.requests) != 1 {
		t.Errorf("a refused replacement has sent %q", refused.requests)
	}
	startScript(t, discards).expect(t, replace+" --accept-loss 7", exitFailure, "add --yes")
	startScript(t, discards, copyingMirror+`"role":"far"}`).expect(t, replace+" --accept-loss 7 --yes", exitOK, "orders")
}
