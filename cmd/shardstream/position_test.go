package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestCommandsTakeSequenceNumbers(t *testing.T) {
	n := startNode(t, append(withKeys(t, nodeKeys), "--stream", "orders:1")...)
	n.fill()
	useKey(t, "ADMIN")
	cli := n.at(t)
	sequences := func(command string) []string {
		_, stdout, stderr := runCLI(t, "", strings.Fields(command+" --json --endpoint "+n.endpoint)...)
		if strings.Contains(stderr, "no record") {
			t.Errorf("%s: %s", command, stderr)
		}
		return regexp.MustCompile(`\d{56}`).FindAllString(stdout, -1)
	}
	all := sequences("tail orders --from trim-horizon --no-follow")
	for _, command := range []string{"tail orders --no-follow", "search orders"} {
		if got := sequences(command + " --from after:" + all[1]); len(got) != 1 || got[0] != all[2] {
			t.Errorf("%s: got %v of %v", command, got, all)
		}
	}
	cli("queue create jobs orders --from "+all[1], exitUsage, "only one shard")

	const rewind = "consumers rewind billing --yes --json --idle 0s --to "
	cli(rewind+all[1][:50], exitUsage, "56 digits")
	expectCLI(t, rewind+all[1]+" --broker "+n.broker, exitOK, `"before": 3,\s+"after": 2`)
	n.expect("VIEWER", "POST consumers/rewind", `{"name":"billing","to":"sequence","sequence":"`+all[0]+`"}`, "403")
	n.expect("APP", "POST consumers/rewind", `{"name":"billing","to":"sequence"}`, "400")
	useKey(t, "APP")
	cli(rewind+"after:"+all[2], exitOK, `"before": 2,\s+"after": 0`)
	cli(rewind+all[0], exitOK, `"before": 0,\s+"after": 3`)
}
