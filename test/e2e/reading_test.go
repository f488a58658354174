package e2e

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

func TestTailAndSearch(t *testing.T) {
	t.Parallel()
	n := start(t, "--ephemeral", "--transition-delay", "0s")
	k := proctest.Client(n.endpoint, http.DefaultClient)
	put := func(data string) string {
		out, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("s"), PartitionKey: new("k"), Data: []byte(data)})
		must(t, err)
		return *out.SequenceNumber
	}
	proctest.CreateStream(t, k, "s", 1)
	large, aggregate := strings.Repeat("x", 100<<10), pack.Aggregate(`k={"id":3}`, "j="+pack.Gzip(`{"id":4}`))
	put(large)
	second := put("Two\x1b\xff")
	put(aggregate)
	proctest.Split(t, k, "s", "shardId-000000000000", "1000")
	put(`{"id":5}`)
	arn := *proctest.AwaitActive(t, k, "s").StreamARN

	run := func(line string) (stdout, stderr string, status int) {
		return proctest.Command(program, nil, append(strings.Fields(line), "--endpoint", n.endpoint)...)
	}
	all := []string{large, "Two\x1b\xff", `{"id":3}`, `{"id":4}`, `{"id":5}`}
	for line, want := range map[string][]string{
		"tail " + arn + " --last 3 --no-follow":                      {all[1], aggregate, all[4]},
		"tail s --last 2 --no-follow --deaggregate --gunzip":         all[3:],
		"tail s --from -1h --no-follow --shard shardId-000000000002": all[4:],
		"tail s --from 1h --no-follow --key j --gunzip":              all[3:4],
		"tail s --from " + second + " -n 2":                          {all[1], aggregate},
		"search " + arn:                                              all,
		"search s two --from -1h --until +1h":                        all[1:2],
		"search s --key j":                                           all[3:4],
		"search s --where id>3 --shard 0":                            all[3:4],
		`search s --pattern {"id":[3,5]}`:                            {all[2], all[4]},
		"search s --regexp [45]":                                     all[3:],
		"search s --sequence " + second:                              all[1:2],
	} {
		if stdout, stderr, status := run(line); status != 0 || stdout != strings.Join(want, "\n")+"\n" {
			t.Errorf("%s: status %d, %.200q, %s", line, status, stdout, stderr)
		}
	}

	// The first run stops inside the aggregate.
	head, stderr, _ := run("search s --from 1h --json -n 3")
	_, token, _ := strings.Cut(stderr, "--continue ")
	rest, _, _ := run("search s --from 1h --json --continue " + token)
	tailed, _, _ := run("tail s --from oldest --no-follow --json --deaggregate --gunzip")
	lines := slices.Collect(strings.Lines(tailed))
	if head+rest != tailed || len(lines) != 5 {
		t.Fatalf("search and tail differ: %d and %d lines, and %d; %s", strings.Count(head, "\n"), strings.Count(rest, "\n"), len(lines), stderr)
	}
	var r struct {
		PartitionKey string
		Part         int
		Gzip         bool
	}
	if err := json.Unmarshal([]byte(lines[3]), &r); err != nil || r.PartitionKey != "j" || r.Part != 1 || !r.Gzip {
		t.Errorf("%s: %v", lines[3], err)
	}
	for line, want := range map[string]string{
		"tail s --shard 9":                  "has no shardId-000000000009",
		"search s five --continue " + token: "another search",
		"search s --regexp (":               "regular expression",
		"search absent":                     "not found",
	} {
		if _, stderr, status := run(line); status != 1 || !strings.Contains(stderr, want) {
			t.Errorf("%s: status %d, %s", line, status, stderr)
		}
	}
}
