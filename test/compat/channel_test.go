package compat

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/pack"
)

// handOverRounds lets the release and the program under test finish each other's delivery rounds. Such rounds keep the
// release's rules: gzip becomes a dead letter, and an aggregate that the KPL has resent arrives twice.
func handOverRounds(t *testing.T, s *installation) {
	release := s.program()
	s.start(t, release)
	s.run(t, "stream", "create", "logs", "--shards", "2")
	s.run(t, "channel", "create", "raw", "logs", "--bucket", "lake", "--from", "trim-horizon", "--freshness", "1s", "--key-template", "raw/part")
	s.run(t, "channel", "status", "raw", "--wait")

	put := func(name string) {
		first, second := fmt.Sprintf(`%s="%s-first"`, pack.LowKey, name), fmt.Sprintf(`%s="%s-second"`, pack.LowKey, name)
		moved := fmt.Sprintf(`%s="%s-moved"`, pack.HighKey, name)
		zipped := pack.Gzip(fmt.Sprintf(`"%s-gzip"%s"%[1]s-gzip2"`, name, strings.Repeat("\n", 999)))
		var records []m
		for _, data := range []string{pack.Aggregate(first, moved), pack.Aggregate(first), pack.Aggregate(second, pack.LowKey+"="+zipped)} {
			records = append(records, m{"PartitionKey": pack.KPLKey, "ExplicitHashKey": "0", "Data": []byte(data)})
		}
		records = append(records, m{"PartitionKey": pack.KPLKey, "ExplicitHashKey": "0", "Data": fmt.Appendf(nil, `"%s-moved"`, name)})
		s.call(t, kinesis+"PutRecords", m{"StreamName": "logs", "Records": records})
	}
	want := map[string]int{}
	expect := func(name string, copies int) {
		want[name+"-first"], want[name+"-moved"], want[name+"-second"] = copies, copies, 1
	}
	check := func(deadLetters int) {
		t.Helper()
		s.run(t, "channel", "status", "raw", "--wait", "--accept-loss", fmt.Sprint(deadLetters))
		got := map[string]int{}
		objects, _ := filepath.Glob(s.Path("buckets", "lake", "raw", "part*"))
		for _, path := range objects {
			content, err := os.ReadFile(path)
			must(t, err)
			for _, line := range strings.Fields(string(content)) {
				got[strings.Trim(line, `"`)]++
			}
		}
		if !maps.Equal(got, want) {
			t.Fatalf("the bucket has %v, want %v", got, want)
		}
	}

	data, aside := s.Path("buckets", "lake", "raw"), s.Path("aside")
	must(t, os.MkdirAll(data, 0o700))
	for i, next := range []func(){
		func() { s.hold(t) },
		func() { s.start(t, release) },
		func() { s.hold(t); s.run(t, "cluster", "upgrade", "finish", "--yes"); s.awaitFeatureLevel(t) },
	} {
		// A file in place of the objects' directory makes the planned round fail.
		must(t, os.Rename(data, aside))
		must(t, os.WriteFile(data, nil, 0o600))
		put(fmt.Sprint(i))
		s.await(t, func() error {
			if status := s.json(t, "channel", "status", "raw"); text(status, "progress.failures") == "0" {
				return fmt.Errorf("no round has failed: %v", status)
			}
			return nil
		})
		s.stop(t, syscall.SIGKILL)
		next()
		must(t, os.Remove(data))
		must(t, os.Rename(aside, data))
		expect(fmt.Sprint(i), 2)
		check(i + 1)
	}

	put("upgraded")
	expect("upgraded", 1)
	for _, name := range []string{"0", "1", "2", "upgraded"} {
		want[name+"-gzip"], want[name+"-gzip2"] = 1, 1
	}
	for range 2 {
		s.run(t, "channel", "redeliver", "raw")
		check(0)
	}
}
