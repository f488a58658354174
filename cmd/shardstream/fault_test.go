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
		{"list", "s throttles 20 % of puts and gets  ended         0\n2   s expires 50 % of iterators        when cleared  0"},
		{"clear", "ended: s expires"},
		{"clear", "found no fault"},
		{"latency s --delay 1s", "s delays 100 % of calls by 1000 ms"},
		{"latency s --delay 6s", "the delay must be 1 to 5000 ms"},
		{"lease-errors billing", "billing fails 100 % of lease calls"},
		{"lease-errors a/b", "a table's name is"},
	} {
		if _, stdout, stderr := runCLI(t, "", strings.Fields("fault "+c.args)...); !strings.Contains(stdout+stderr, c.want) {
			t.Fatalf("%s: %q, want %q", c.args, stdout+stderr, c.want)
		}
	}
	d.printed(`"change".*"console:InjectFault","resource":"fault/throttle/s"`)
}

func TestFaultChaosPlaysItsScheduleAndEndsItsFaults(t *testing.T) {
	d := startNode(t, "--stream=s", "--stream=t", "--transition-delay=0")
	t.Setenv("SHARDSTREAM_ENDPOINT", d.endpoint)
	status, stdout, stderr := runCLI(t, "", "fault", "chaos", "s", "--seed=7", "--for=1s")
	for _, want := range []string{"split shardId-000000000000", "merged shardId-000000000001 and", "s loses the response", "skipped: found no lease table"} {
		if status != 0 || !strings.Contains(stdout, want) {
			t.Errorf("status %d, %q, %q; want %q", status, stdout, stderr, want)
		}
	}
	expectJSON(t, "fault list", `"faults":\[\],"ended":\[{"id":\d+,.*"calls":\d`)

	endless := startCommand(t, "fault", "chaos", "t", "--seed=7", "--for=1h")
	endless.printed(`t \w+ .* for \d+s`)
	endless.stop()
	<-endless.ended
	if endless.status != 1 {
		t.Errorf("an interrupted run has status %d", endless.status)
	}
	expectJSON(t, "fault list", `"faults":\[\]`)
	expectError(t, "fault chaos missing", 1, "there is no stream missing")
	expectError(t, "fault chaos s --for 0", 2, "want 1s to 1h")
}

func TestFaultChaosNeedsAGatewayThatAllowsFaults(t *testing.T) {
	d := startNode(t, "--stream=s", "--no-allow-faults")
	expectError(t, "fault chaos s --endpoint "+d.endpoint, 1, "--allow-faults")
}

func TestRedeliverRepeatsAnAcknowledgedRecordOnceAndMakesNoDeadLetter(t *testing.T) {
	d := startNode(t, "--stream=s", "--transition-delay=0", "--queues-on-provisioned")
	t.Setenv("SHARDSTREAM_ENDPOINT", d.endpoint)
	for _, c := range []struct{ args, want string }{
		{"put s", ""},
		{"queue create q s --from trim-horizon --max-receives 1", ""},
		{"fault redeliver s --rate 1", ""},
		{"queue receive q --ack --wait 20s", "job"},
		{"queue receive q --ack --wait 20s", "job"},
		{"fault list", "  1\n"},
	} {
		if status, stdout, stderr := runCLI(t, "job\n", strings.Fields(c.args)...); status != 0 || !strings.Contains(stdout, c.want) {
			t.Fatalf("%s: status %d, %q, %q; want %q", c.args, status, stdout, stderr, c.want)
		}
	}
}
