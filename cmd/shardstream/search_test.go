package main

import (
	"strings"
	"testing"
)

func TestSearchAndTailFindAndExplainAlike(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", startNode(t, "--stream=orders:1,empty:1").endpoint)
	const a, b = `{"total":"5.00","price":"19,90"}` + "\n", `{"total":"250.00","price":"30"}` + "\n"
	if status, _, stderr := runCLI(t, a+b, "put", "orders", "--key", "k"); status != exitOK {
		t.Fatal(stderr)
	}
	check := func(line string, status int, out, note string) {
		t.Helper()
		if got, stdout, stderr := runCLI(t, "", strings.Fields(line)...); got != status || stdout != out || !strings.Contains(stderr, note) {
			t.Errorf("%s: status %d, want %d, %q and %q:\n%s%s", line, got, status, out, note, stdout, stderr)
		}
	}
	for _, command := range []string{"search orders ", "search orders --last 5 ", "tail orders --from trim-horizon --no-follow "} {
		check(command+"--where total=250", exitOK, b, "")
		check(command+"--where total!=5", exitOK, b, "")
		check(command+"19,9 --regexp 5.0", exitOK, a, "")
		check(command+`--pattern {"price":[30]}`, exitOK, "", `has values such as`)
		check(command+"--where totl=5", exitOK, "", "No record has the field totl; 2 have total.")
		check(command+"-q --where price>10", exitOK, b, `"19,90", which do not count as numbers`)
		check(command+"total>10", exitOK, "", "--where")
	}
	check("search orders --from 2020-01-31 --until 2020-01-31", exitOK, "", "The time range starts and ends at 2020-01-3")
	check("search orders --until 2020-01-31", exitOK, "", "is the start of that day")
	check("search orders --key K", exitOK, "", `No record has the partition key "K"; one has "k".`)
	check("search empty", exitOK, "", "The stream has no records.")
	check("search orders --last 1", exitOK, b, "")
	check("search orders -f --sequence 1", exitUsage, "", "can't be used with")
	check("tail orders --where a=>1", exitUsage, "", "can't use the condition")
	check("tail orders -f --no-follow", exitUsage, "", "can't be used together")
	check("tail orders --from trim-horizon --no-follow --limit 1", exitOK, a+b, "use -n 1")

	followed := make(chan struct{})
	go func() {
		defer close(followed)
		check("search orders --follow --where total=250 -n 2", exitOK, b+b, "")
	}()
	runCLI(t, a+b, "put", "orders", "--key", "k")
	<-followed
}
