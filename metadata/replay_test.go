package metadata

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"
)

var recordLog = flag.String("record", "", "write testdata/NAME.log.gz, the log that later releases must replay as this one does")

// recordedRun has random commands, and snapshots from before and after a release applied them.
type recordedRun struct {
	Before, After []byte
	Commands      [][]byte
}

// TestReleasedLogsReplay checks that each command of a release still has the same effect. Brokers
// apply one command with different releases, during a rolling update and after a restart. If their
// results differ, so does their metadata, for good (I26).
func TestReleasedLogsReplay(t *testing.T) {
	if *recordLog != "" {
		record(t, filepath.Join("testdata", *recordLog+".log.gz"))
	}
	logs, _ := filepath.Glob("testdata/*.log.gz")
	if len(logs) < 2 {
		t.Fatalf("found only the logs %v", logs)
	}
	for _, name := range logs {
		file, err := os.ReadFile(name)
		must(t, err)
		var runs []recordedRun
		if unzipped, err := gzip.NewReader(bytes.NewReader(file)); err != nil || json.NewDecoder(unzipped).Decode(&runs) != nil {
			t.Fatalf("can't read %s", name)
		}
		for i, run := range runs {
			s, err := ReadSnapshot(bytes.NewReader(run.Before))
			want, err2 := ReadSnapshot(bytes.NewReader(run.After))
			if err := errors.Join(err, err2); err != nil {
				t.Fatalf("%s, run %d: %v", name, i, err)
			}
			for _, data := range run.Commands {
				c, err := DecodeCommand(data)
				if err != nil {
					t.Fatalf("%s, run %d: %v", name, i, err)
				}
				s, _ = s.Apply(s.Index()+1, c)
			}
			if !bytes.Equal(encode(t, s), encode(t, want)) {
				t.Errorf("%s, run %d ends with\n%v\nbut the release had\n%v", name, i, Diff(want, s), Diff(s, want))
			}
		}
	}
}

func record(tb *testing.T, name string) {
	draw := rapid.Custom(func(t *rapid.T) (run recordedRun) {
		w := newWorld(tb, "a", "b", "c", "d")
		level := rapid.Uint32Range(2, FeatureLevel).Draw(t, "feature level")
		for _, b := range w.s.Brokers() {
			c := rejoin(b.NodeId, b.DiskId, b.Incarnation)
			c.GetRegisterBroker().Broker.FeatureLevel = level
			w.must(c)
		}
		w.active("s", 1, "a", "b", "c")
		w.active("t", 2, "b", "c")
		w.activeChannel(w.active("u", 1, "d"))
		s := w.s
		run.Before = encode(t, s)
		for range 80 {
			c := drawCommand(t, s)
			data, err := proto.Marshal(c)
			must(t, err)
			run.Commands = append(run.Commands, data)
			s, _ = s.Apply(s.Index()+1, c)
		}
		run.After = encode(t, s)
		return run
	})
	var runs []recordedRun
	for seed := range 100 {
		runs = append(runs, draw.Example(seed))
	}
	var file bytes.Buffer
	zipped := gzip.NewWriter(&file)
	must(tb, errors.Join(json.NewEncoder(zipped).Encode(runs), zipped.Close(), os.WriteFile(name, file.Bytes(), 0o644)))
}
