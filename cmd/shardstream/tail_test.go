package main

import (
	"strings"
	"testing"
)

func TestTailAndSearchRefuseBadFlags(t *testing.T) {
	const sequence = "49579844037727333356165064238440708846556371693205002242"
	for line, want := range map[string]string{
		"tail s --last 100001":               "use --from with a time",
		"tail s --last 1 --from " + sequence: "can't be used together",
		"tail s --from " + sequence[:50]:     "copy all of its 56 digits",
		"tail s --until -10m":                "add --from or --last",
		"tail s --from 10m --until 1h":       "before --from",
		"tail s --until +soon":               "--until +soon: ",
		"tail s --shard=-1":                  "--shard -1: want a number",
		"tail s --key=":                      "--key is empty",
		"search s --from latest":             "search reads stored records",
		"search s --from " + sequence:        "use --sequence",
		"search s --continue abc":            "copy the whole token",
	} {
		status, _, stderr := runCLI(t, "", append(strings.Fields(line), "--endpoint", "http://127.0.0.1:1")...)
		if status != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: status %d, %q; want %q", line, status, stderr, want)
		}
	}
}
