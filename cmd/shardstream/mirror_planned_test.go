package main

import "testing"

// listOfOneMirror returns a response to GET mirrors.
func listOfOneMirror(fields string) string {
	return `200{"keepsShards":true,"mirrors":[{"stream":"orders","state":"COPYING","pollMs":1000,` + fields + `}]}`
}

const unrestrictedSession = `200{"unrestricted":true}`

func TestDrillWaitsForANewComparison(t *testing.T) {
	t.Parallel()
	const drill = "mirror promote --all --dry-run"
	old := listOfOneMirror(`"nowMs":9,"comparedMs":5`)
	changed := listOfOneMirror(`"nowMs":20,"comparedMs":15,"lacks":[{"kind":"queue","name":"jobs"}]`)
	startScript(t, old, unrestrictedSession, changed).expect(t, drill, exitFailure, "queue jobs")
	startScript(t, old).expect(t, drill+" --timeout 1ms", exitOK, "unknown +the latest changes")
	startScript(t, listOfOneMirror(`"nowMs":9,"comparedMs":5,"error":"down","lagSeconds":50`)).
		expect(t, drill, exitFailure).got(t, "GET mirrors", "GET session")
}

func TestPlannedPromotionChecksAndWarnsFirst(t *testing.T) {
	t.Parallel()
	const promote, post = "mirror promote --all", "POST streams/orders/mirror/"
	const ready, oldGateway = `200{"done":true,"sinceMs":7}`, `404{"code":"UnknownRoute"}`
	list := listOfOneMirror(`"lagSeconds":300,"lacks":[{"kind":"queue","name":"jobs"}]`)

	startScript(t, list, unrestrictedSession, ready).expect(t, promote, exitFailure, `^warning: orders: .*queue jobs.*\n.*add --yes`)
	startScript(t, list, unrestrictedSession, ready).expect(t, promote+" --yes", exitOK, "1 of 1").
		got(t, "GET mirrors", "GET session", post+`ready {"sinceMs":0}`, post+`ready {"sinceMs":7}`, post+`ready {"sinceMs":7}`,
			post+`promote {"force":false,"keepShards":true,"sinceMs":7}`)
	startScript(t, list, unrestrictedSession, ready, ready, `409{"code":"SourceIsWritten"}`, ready).
		expect(t, promote+" --yes --json", exitFailure, `"promoted": \[\]`, "nothing was promoted")
	startScript(t, list, unrestrictedSession, oldGateway, oldGateway, oldGateway, ready).expect(t, promote+" --yes", exitOK, "1 of 1")

	broken := listOfOneMirror(`"state":"BROKEN"`)
	startScript(t, broken).expect(t, promote+" --yes", exitFailure, "nothing was promoted").got(t, "GET mirrors", "GET session")
	startScript(t, broken, unrestrictedSession, ready).expect(t, promote+" --yes --force", exitOK, "1 of 1")
}
