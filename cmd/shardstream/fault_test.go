package main

import (
	"strings"
	"testing"
)

func TestFaultCommandSignsAndIsAudited(t *testing.T) {
	keys := withKeys(t, "keys: [{access-key: A, secret-key: s}]")
	d := startNode(t, append(keys, "--stream=s", "--audit-log=-")...)
	t.Setenv("SHARDSTREAM_ENDPOINT", d.endpoint)
	useKey(t, "A")
	for _, c := range []struct{ args, want string }{
		{"throttle s --rate 0.2 --for 1h", "s throttles 20 % of puts and gets for 1h"},
		{"expired-iterator s --for 0", "fault clear 2"},
		{"internal-error t", "Stream t under account"},
		{"cut-off node-1", "node faults need the playground"},
		{"clear 1", "ended: s throttles"},
		{"list", "s expires 50 % of iterators  when cleared"},
		{"clear", "ended: s expires"},
		{"clear", "found no fault"},
	} {
		if _, stdout, stderr := runCLI(t, "", strings.Fields("fault "+c.args)...); !strings.Contains(stdout+stderr, c.want) {
			t.Fatalf("%s: %q, want %q", c.args, stdout+stderr, c.want)
		}
	}
	d.printed(`"change".*"console:InjectFault","resource":"fault/throttle/s"`)
}
