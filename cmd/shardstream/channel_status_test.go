package main

import (
	"strings"
	"testing"

	"shardstream/admin/lag"
)

func TestChannelStatusNamesTheProblem(t *testing.T) {
	for want, p := range map[string]*lag.Channel{
		// The failures are old, because no gateway has tried since.
		"no gateway delivers: start one without --no-deliver": {Unattended: true, Failures: 2, Error: "refused"},
		"2 failures in a row: refused":                        {Failures: 2, Error: "refused"},
		"shardId-000000000003 is unreadable: offline":         {Shards: []lag.ChannelShard{{Number: 3, Problem: "offline"}}},
		"has lost 2 records (act)":                            {Troubles: []lag.Trouble{{What: "has lost 2 records", Do: "act"}}},

		"all records became dead letters: not JSON":                             {DeadLetters: 3, DeadLetterReason: "not JSON"},
		"all records became dead letters: the reasons are in s3://lake/errors/": {DeadLetters: 3},
		"the last delivery had only dead letters: not JSON":                     {Records: 1, DeadLetters: 3, DeadLetterReason: "not JSON", OnlyDeadLetters: true},
		`1 failure in a row: \x1b[2J`:                                           {Failures: 1, Error: "\x1b[2J", DeadLetters: 3},
	} {
		var out strings.Builder
		err := printChannel(&out, &channelRow{Name: "raw", Status: "ACTIVE", DeadLetters: "s3://lake/errors/", Progress: p})
		if line := strings.Split(out.String(), "\n")[1]; err != nil || strings.Join(strings.Fields(line), " ") != "PROBLEM "+want {
			t.Errorf("got %q and %v, want the problem %q", line, err, want)
		}
	}
}

func TestChannelStatusShowsWarningBesideProblem(t *testing.T) {
	var out strings.Builder
	err := printChannel(&out, &channelRow{Name: "raw", Status: "ACTIVE", Reason: "a copy delivers", Progress: &lag.Channel{Failures: 1, Error: "refused"}})
	const want = "PROBLEM 1 failure in a row: refused WARNING a copy delivers Then run: shardstream channel update raw --clear-warning"
	if err != nil || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("got %q and %v", out.String(), err)
	}
}
