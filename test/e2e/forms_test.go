package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin"
	"shardstream/internal/shardread"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// longRecord is how often a long record repeats its letter. A batch of two such records is worth compressing.
const longRecord = 600

// abridged replaces each long record with its letter in upper case.
func abridged(records string) string {
	for letter := 'a'; letter <= 'z'; letter++ {
		records = strings.ReplaceAll(records, strings.Repeat(string(letter), longRecord), strings.ToUpper(string(letter)))
	}
	return records
}

// forms is a `dev` whose stream s has one shard, with batches of different forms.
type forms struct {
	reading
	cluster *cluster.Cluster
	dev     *cluster.Node
}

func startForms(t *testing.T, flags ...string) *forms {
	f := &forms{reading: reading{readersSite: newReadersSite(t), t: t, stream: "s"}, cluster: cluster.New(t, program)}
	keyring := filepath.Join(f.dir, "keyring.yaml")
	succeeds(t, "keyring", "init", keyring, "--alias", "alias/forms")
	f.cluster.BrokerFlags, f.cluster.GatewayFlags = cluster.SmallDisk, append(f.gatewayFlags, "--kms-keyring", keyring)
	f.dev = f.cluster.Add(cluster.Dev, "dev", flags...)
	f.broker = f.dev.GRPC
	f.use(t, f.dev)
	proctest.CreateStream(t, f.api, f.stream, 1)
	f.add("off", 0)
	f.add("default", byte(stream.S2))
	f.add("small", byte(stream.Zstd))
	encrypt(t, f.api, f.stream, "alias/forms")
	f.add("default", stream.FlagEncrypted)
	return f
}

// add puts the next two long records with a setting, and checks the flags of the stored batch.
func (f *forms) add(compression string, flags byte) {
	t, api, from := f.t, client(f.dev.Endpoint()), len(f.want)
	succeeds(t, "stream", "compression", f.stream, compression, "--broker", f.broker)
	proctest.AwaitActive(t, api, f.stream) // the gateway now has the setting
	in := &kinesis.PutRecordsInput{StreamName: &f.stream}
	for i := range 2 {
		data := bytes.Repeat([]byte{byte('a' + from + i)}, longRecord)
		in.Records, f.want = append(in.Records, types.PutRecordsRequestEntry{PartitionKey: new("k"), Data: data}), f.want+abridged(string(data))
	}
	_, err := api.PutRecords(t.Context(), in)
	must(t, err)
	conn, err := admin.Dial(nil, f.broker, proctest.MaxWait)
	must(t, err)
	defer conn.Close()
	shard := stream.ShardID{Stream: stream.StreamID(f.view().StreamByName(f.stream).Id)}
	stored, err := shardread.Read(t.Context(), pb.NewDataClient(conn), shardread.Request{Shard: shard, From: uint64(from), Records: 1, Bytes: 1})
	if must(t, err); len(stored.RawBatches) != 1 || stream.Batch(stored.RawBatches[0]).Flags() != flags {
		t.Fatalf("%s stores %.16x, want one batch with flags %d", compression, stored.RawBatches, flags)
	}
}

// readAll checks that each reader of a gateway gets all records. Queues, channels and mappings stay, as PHASE-READER.
func (f *forms) readAll(phase string) {
	var all sync.WaitGroup
	for name, read := range map[string]func(*reading){
		"search": (*reading).search, "live-tail": (*reading).liveTail, "mapping": (*reading).mapping, "queue": (*reading).queue,
		"channel": (*reading).channel, "GetRecords": (*reading).getRecords, "SubscribeToShard": (*reading).subscribe, "tail": (*reading).tail,
	} {
		all.Go(func() { f.expect(phase+"-"+name, read) })
	}
	all.Wait()
}

func (f *forms) expect(name string, read func(*reading)) {
	f.t.Run(name, func(t *testing.T) {
		r := &reading{readersSite: f.readersSite, t: t, stream: f.stream, name: name, want: f.want}
		if read(r); r.got != r.want {
			t.Errorf("got %q, want %q", r.got, r.want)
		}
	})
}

// restore replaces the data directory of dev with a backup.
func (f *forms) restore(backup string) {
	f.dev.Kill(f.t)
	f.dev.Wipe(f.t)
	succeeds(f.t, "restore", backup, "--data-dir", f.dev.Dir, "--nodes", f.dev.Name, "--node-id", f.dev.Name)
	f.dev.Flags = nil
	f.use(f.t, f.dev)
	succeeds(f.t, "cluster", "resume-deliveries", "--yes", "--broker", f.broker)
}

func TestSmokeEveryReaderOfEveryForm(t *testing.T) {
	t.Parallel()
	f := startForms(t)
	f.add("fast", stream.FlagEncrypted|byte(stream.S2))
	f.add("small", stream.FlagEncrypted|byte(stream.Zstd))
	backup, archive := t.TempDir(), filepath.Join(f.dir, "archive")
	succeeds(t, "backup", backup, "--broker", f.broker)
	f.readAll("disk")

	proctest.Split(t, f.api, f.stream, stream.ShardName(0), "2") // a closed shard is archived at once
	f.dev.Stop(t, syscall.SIGTERM)
	must(t, os.Mkdir(archive, 0o700))
	f.dev.Flags = []string{"--archive", archive, "--archive-after", "1s"}
	f.use(t, f.dev)
	proctest.Eventually(t, func() error {
		var d struct{ ShardList []struct{ Start int } }
		err := f.cluster.Ask(t.Context(), &d, "stream", "describe", f.stream)
		if !slices.Contains(d.ShardList, struct{ Start int }{len(f.want)}) {
			return fmt.Errorf("the records are still on the disk: %+v, %v", d, err)
		}
		return nil
	})
	f.readAll("archive")

	f.restore(backup)
	f.readAll("restore")
}
