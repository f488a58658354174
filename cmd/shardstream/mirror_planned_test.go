package main

import (
	"strings"
	"testing"
)

// listOfOneMirror returns a response to GET mirrors.
func listOfOneMirror(fields string) string {
	return `200{"mirrors":[{"stream":"orders","state":"COPYING","pollMs":1000,` + fields + `}]}`
}

func TestDrillWaitsForANewComparison(t *testing.T) {
	t.Parallel()
	const drill = "mirror promote --all --dry-run"
	old := listOfOneMirror(`"nowMs":9,"comparedMs":5`)
	changed := listOfOneMirror(`"nowMs":20,"comparedMs":15,"lacks":[{"kind":"queue","name":"jobs"}]`)
	startScript(t, old, changed).expect(t, drill, exitFailure, "queue jobs")
	startScript(t, old).expect(t, drill+" --timeout 1ms", exitOK, "unknown +the latest changes")
	startScript(t, listOfOneMirror(`"nowMs":9,"comparedMs":5,"error":"down","lagSeconds":50`)).
		expect(t, drill, exitFailure).got(t, "GET mirrors")
}

func TestPlannedPromotionChecksFirst(t *testing.T) {
	t.Parallel()
	const promote, post = "mirror promote --all", "POST streams/orders/mirror/"
	const accepting = promote + " --yes --accept-loss consumers"
	const ready = `200{"done":true,"sinceMs":7}`
	list := listOfOneMirror(`"lagSeconds":300,"lacks":[{"kind":"queue","name":"jobs"}]`)
	caughtUp := listOfOneMirror(`"lacks":[{"kind":"queue","name":"jobs"}]`)
	request := func(action, sinceMs string) string {
		return post + action + ` {"force":false,"keepShards":true,"sinceMs":` + sinceMs + `,"acceptLoss":["consumers"]}`
	}

	startScript(t, list, ready).expect(t, promote+" --yes", exitFailure, `orders: .*queue jobs.* --accept-loss consumers\n`)
	startScript(t, list, ready).expect(t, promote+" --accept-loss consumers", exitFailure, "add --yes")
	startScript(t, list, ready, ready, caughtUp, ready).expect(t, accepting, exitOK, "1 of 1").
		got(t, "GET mirrors", request("ready", "0"), request("ready", "7"), "GET mirrors", request("ready", "7"), request("promote", "7"))
	startScript(t, list, ready, ready, list, ready).expect(t, accepting, exitFailure, "--accept-loss records")
	startScript(t, list, ready, ready, caughtUp, `409{"code":"SourceIsWritten"}`, ready).
		expect(t, accepting+" --json", exitFailure, `"promoted": \[\]`, "nothing was promoted")

	broken := listOfOneMirror(`"state":"BROKEN"`)
	startScript(t, broken).expect(t, promote+" --yes", exitFailure, "nothing was promoted").got(t, "GET mirrors")
	startScript(t, broken, ready).expect(t, promote+" --yes --force", exitOK, "1 of 1")
}

func TestForcedPromotionSendsAllAcceptedLosses(t *testing.T) {
	t.Parallel()
	g := startScript(t, listOfOneMirror(`"lagSeconds":1`), `200{"done":true}`).
		expect(t, "mirror promote --all --force --yes --accept-loss policies,unfenced", exitOK, "1 of 1")
	if last := g.requests[len(g.requests)-1]; !strings.Contains(last, `"policies"`) {
		t.Errorf("the promotion is %s", last)
	}
}

func TestForcedPromotionOfAllStopsFirstAtWithheldRecords(t *testing.T) {
	t.Parallel()
	const failOver, promoted = "mirror promote --all --force --yes --accept-loss unfenced", `200{"done":true}`
	const list = `200{"mirrors":[{"stream":"clicks","state":"COPYING"},
		{"stream":"orders","state":"COPYING","troubles":[{"reason":"withheld","what":"withholds its records from readers: denied"}]}]}`
	startScript(t, list, promoted).expect(t, failOver, exitFailure, `orders .*: denied.* --accept-loss policies\n`).got(t, "GET mirrors")
	startScript(t, list, promoted).expect(t, failOver+",policies", exitOK, "2 of 2")
	startScript(t, list, `403{"code":"AccessDeniedException"}`).expect(t, failOver+",policies", exitFailure, "nothing was promoted")
}
