package realclients

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/stream"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestPromotionWithDefaults moves each consumer to a promoted mirror. Most libraries start a shard without a checkpoint
// at LATEST, so the promoted stream takes records before the new worker starts.
func TestPromotionWithDefaults(t *testing.T) {
	promotions := map[string]string{
		"planned": "a planned promotion", "forced": "a forced promotion after a kill -9 of its site",
		"renewed": "a promotion with checkpoints that are above all new records",
	}
	for _, u := range untunedConsumers() {
		for _, kind := range []string{"planned", "forced", "renewed"} {
			if kind == "renewed" && u.tables == nil {
				continue
			}
			t.Run(u.name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				r := trial(t, u.client, u.wire, "default settings: "+promotions[kind]+"; every copied and new record processed")
				for _, component := range u.components {
					r.needs(t, component)
				}
				if u.components == nil {
					r.needsFile(t, ".cache", "venv", "bin", "python")
				}
				r.version = u.version(t)
				f := &takeover{untuned: u, move: startMoveAs(t, accessKey, time.Second), file: filepath.Join(t.TempDir(), "positions.json")}
				proctest.CreateStream(t, f.source.client(t), copyStream, 1)
				proctest.CreateStream(t, f.mirror.client(t), copyStream, 1)
				if u.forgets {
					f.runAtMirror(t, r, kind == "forced")
				} else {
					f.run(t, r, kind)
				}
			})
		}
	}
}

// takeover is one move of an untuned consumer.
type takeover struct {
	untuned
	*move
	file   string // of a consumer without tables; Flink makes it a folder
	killed bool   // the old worker did not stop by itself
}

var movedShards = []string{stream.ShardName(0), stream.ShardName(1), stream.ShardName(2)}

func (f *takeover) run(t *testing.T, r *row, kind string) {
	forced := kind == "forced"
	if f.prepare != nil {
		f.prepare(t, f.source)
	}
	f.start(t, "old", f.source)
	f.awaitProgress(t)
	f.awaitCheckpoints(t, f.source)
	create := []string{"create", movedStream, "--role", "old-site"}
	for _, table := range f.tables {
		create = append(create, "--leases", table)
	}
	f.command(t, create...)
	f.registerConsumers(t)
	f.command(t, "status", movedStream, "--wait")
	f.awaitProgress(t)

	if forced {
		must(t, syscall.Kill(-f.workers["old"].Cmd.Process.Pid, syscall.SIGKILL)) // with its children
		f.source.process.Kill(t)
		f.workers["old"].Wait(t)
		f.killed = true
		f.load.Stop()
		f.command(t, "promote", movedStream, "--yes", "--force")
	} else {
		f.stop(t, "old")
		f.history.AwaitMore(t, 2*batchSize)
		f.load.NoErrors(t)
		f.switchOver(t)
	}
	delete(f.workers, "old")
	checkpoints := f.checkpoints(t, f.mirror)
	if len(checkpoints) != len(movedShards) {
		t.Fatalf("the mirror has the checkpoints %v, want one for each shard", checkpoints)
	}
	f.mu.Lock()
	atSource := len(f.sequence)
	f.mu.Unlock()

	f.produce(t, "promoted", f.mirror)
	f.history.AwaitMore(t, 3*batchSize)
	if kind == "renewed" {
		f.renewCheckpoints(t, r)
		return
	}
	began := time.Now()
	f.start(t, "new", f.mirror)
	f.awaitProgress(t)
	t.Logf("the new worker processed its first record after %v", time.Since(began).Round(time.Second))
	f.history.AwaitMore(t, 3*batchSize)
	f.load.NoErrors(t)

	stored := history.MustReadAll(t, f.mirror.client(t), movedStream)
	if !forced {
		history.Report(t, movedStream, f.history.Check(stored))
	}
	f.awaitOwed(t, r, stored, checkpoints, atSource)
}

// registerConsumers gives the mirror the enhanced fan-out consumers of its source. A planned promotion requires them.
func (f *takeover) registerConsumers(t *testing.T) {
	source := f.source.client(t)
	arn := proctest.AwaitActive(t, source, movedStream).StreamARN
	listed, err := source.ListStreamConsumers(t.Context(), &kinesis.ListStreamConsumersInput{StreamARN: arn})
	must(t, err)
	for _, c := range listed.Consumers {
		proctest.RegisterConsumer(t, f.mirror.client(t), movedStream, *c.ConsumerName)
	}
}

// runAtMirror lets a consumer read the mirror before and after its promotion.
func (f *takeover) runAtMirror(t *testing.T, r *row, forced bool) {
	f.command(t, "create", movedStream, "--role", "old-site")
	f.start(t, "new", f.mirror)
	first := map[string]string{} // the first number that it has processed in each shard
	proctest.Eventually(t, func() error {
		f.checkAlive(t)
		f.valuesOnly = true
		f.findPlaces(f.load)
		for _, read := range slices.Backward(f.processed()) {
			first[read.ShardID] = read.SequenceNumber
		}
		if len(first) < len(movedShards) {
			return fmt.Errorf("the consumer has begun at %v, want each shard", first)
		}
		return nil
	})
	if forced {
		f.source.process.Kill(t)
		f.load.Stop()
		f.command(t, "promote", movedStream, "--yes", "--force")
	} else {
		f.load.NoErrors(t)
		f.switchOver(t)
	}
	f.produce(t, "promoted", f.mirror)
	f.history.AwaitMore(t, 3*batchSize)
	f.load.NoErrors(t)
	f.awaitOwed(t, r, history.MustReadAll(t, f.mirror.client(t), movedStream), first, 0)
}

// renewCheckpoints gives the consumer the checkpoints that it would have after another day at AWS. It must then process each
// new record, or get an error whose advice makes it do so.
func (f *takeover) renewCheckpoints(t *testing.T, r *row) {
	f.load.NoErrors(t)
	stored := history.MustReadAll(t, f.mirror.client(t), movedStream)
	own := slices.DeleteFunc(stored, func(read history.Read) bool { return !strings.HasPrefix(read.Value, "promoted-") })
	tomorrow := time.Now().Unix() + 24*3600
	f.editCheckpoints(t, func(shard uint32) string {
		return stream.SequenceNumber{Created: tomorrow, Shard: shard, Counter: 700, Arrival: tomorrow}.String()
	})
	f.start(t, "new", f.mirror)
	if f.dropsLowerNumbers {
		var advised stream.ParsedSequence
		proctest.Eventually(t, func() (err error) {
			_, advice, _ := strings.Cut(f.workers["new"].Output(), "set the checkpoint to ")
			advised, err = stream.ParseSequence(sequenceNumber.FindString(advice))
			return err
		})
		must(t, syscall.Kill(-f.workers["new"].Cmd.Process.Pid, syscall.SIGKILL))
		f.workers["new"].Wait(t)
		f.editCheckpoints(t, func(shard uint32) string { return stream.StartSequence(shard, advised.Created).String() })
		f.start(t, "new", f.mirror)
	}
	f.awaitOwed(t, r, own, nil, 0)
}

func (f *takeover) editCheckpoints(t *testing.T, numberFor func(shard uint32) string) {
	var table struct{ Items []json.RawMessage }
	f.mirror.call(t, "Scan", map[string]any{"TableName": f.tables[0]}, &table)
	for _, item := range table.Items {
		edited := sequenceNumber.ReplaceAllStringFunc(string(item), func(number string) string {
			n, err := stream.ParseSequence(number)
			must(t, err)
			return numberFor(n.Shard)
		})
		f.mirror.call(t, "PutItem", map[string]any{"TableName": f.tables[0], "Item": json.RawMessage(edited)}, nil)
	}
}

func (f *takeover) stop(t *testing.T, worker string) {
	if f.isTelegraf {
		f.workers[worker].Stop(t, syscall.SIGTERM)
	} else {
		f.workers[worker].finish(t)
	}
}

func (f *takeover) start(t *testing.T, worker string, s *server) {
	env := clientEnv("DEFAULTS=1", "ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM="+movedStream, "COPY="+copyStream,
		"APPLICATION="+f.application.name, "WORKER="+worker, "POSITIONS="+f.file, "SHARDS="+strings.Join(movedShards, ","),
		"RETRIEVAL=polling", "STREAM_ARN=arn:aws:kinesis:us-east-1:000000000000:stream/"+movedStream, "AWS_ENDPOINT_URL_DYNAMODB="+s.endpoint)
	argv := f.argv
	if f.options != nil {
		argv = slices.Concat(argv[:1], f.options(t, s), argv[1:])
	}
	f.workers[worker] = launch(t, worker, append(env, f.env...), func(line string) {
		if f.isTelegraf {
			line = "value " + telegrafValue(line)
		}
		f.recordEvent(worker, line)
	}, argv...)
}

var sequenceNumber = regexp.MustCompile(`[45]\d{55}`)

// checkpoints returns the sequence numbers that the consumer has saved at a site, by shard. Each library has its own layout,
// but a number names its shard.
func (f *takeover) checkpoints(t *testing.T, s *server) map[string]string {
	var saved []byte
	var err error
	if f.tables == nil {
		saved, err = f.savedInFile()
	} else {
		saved, err = json.Marshal(s.items(t, f.tables[0]))
	}
	if !os.IsNotExist(err) {
		must(t, err)
	}
	found := map[string]string{}
	for _, number := range sequenceNumber.FindAllString(string(saved), -1) {
		if n, err := stream.ParseSequence(number); err == nil {
			found[stream.ShardName(n.Shard)] = number
		}
	}
	return found
}

// savedInFile returns the consumer's file, or Flink's checkpoint.
func (f *takeover) savedInFile() ([]byte, error) {
	if info, err := os.Stat(f.file); err != nil || !info.IsDir() {
		return os.ReadFile(f.file)
	}
	names, _ := filepath.Glob(filepath.Join(f.file, "*", "chk-*", "_metadata")) // the pattern is valid
	if len(names) == 0 {
		return nil, os.ErrNotExist
	}
	slices.SortFunc(names, func(a, b string) int { return history.Compare(a, b) })
	saved, err := os.ReadFile(names[len(names)-1])
	for i := range saved {
		saved[i] &= 0x7f // Kryo marks the last character of a string
	}
	return saved, err
}

func (f *takeover) awaitCheckpoints(t *testing.T, s *server) {
	proctest.Eventually(t, func() error {
		f.checkAlive(t)
		if found := f.checkpoints(t, s); len(found) < len(movedShards) {
			return fmt.Errorf("the consumer has the checkpoints %v, want one for each shard", found)
		}
		return nil
	})
}

// awaitOwed waits until the new worker has processed each new record, and each copied one after the checkpoints. The old worker
// must have processed the others, from its start on. The first atSource deliveries are those of the old worker.
func (f *takeover) awaitOwed(t *testing.T, r *row, stored []history.Read, checkpoints map[string]string, atSource int) {
	processed := func(from, to int) map[string]bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		values := map[string]bool{}
		for _, value := range f.sequence[from:min(to, len(f.sequence))] {
			values[value] = true
		}
		return values
	}
	byOld, hasBegun := processed(0, atSource), map[string]bool{}
	var owed []history.Read
	copied := 0
	for _, read := range stored {
		hasBegun[read.ShardID] = hasBegun[read.ShardID] || byOld[read.Value]
		switch {
		case strings.HasPrefix(read.Value, "promoted-"):
			owed = append(owed, read)
		case history.Compare(read.SequenceNumber, checkpoints[read.ShardID]) > 0:
			owed = append(owed, read)
			copied++
		case byOld[read.Value]:
			r.put++
		case (f.killed || f.exitsAbruptly) && f.checkpointsEarly: // the library's own loss
		case hasBegun[read.ShardID]:
			t.Errorf("no worker has processed %s, which precedes the copied checkpoint", read.Place)
		}
	}
	r.put += len(owed)
	proctest.Eventually(t, func() error {
		f.checkAlive(t)
		byNew := processed(atSource, 1<<30)
		missing := slices.DeleteFunc(slices.Clone(owed), func(read history.Read) bool { return byNew[read.Value] })
		r.processed = r.put - len(missing)
		if len(missing) > 0 {
			return fmt.Errorf("the new worker has missed %d of %d records, such as %s", len(missing), len(owed), missing[0].Place)
		}
		return nil
	})
	t.Logf("the new worker processed %d copied and %d new records", copied, len(owed)-copied)
}
