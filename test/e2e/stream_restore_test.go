package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// rescue is a node with the stream orders, and a location for its backups.
type rescue struct {
	*node
	t                 *testing.T
	client            *kinesis.Client
	location, keyring string
}

func newRescue(t *testing.T, flags ...string) *rescue {
	r := &rescue{t: t, location: t.TempDir(), keyring: filepath.Join(t.TempDir(), "keyring.yaml")}
	succeeds(t, "keyring", "init", r.keyring)
	r.startNode(append(flags, "--stream", "orders:1")...)
	return r
}

func (r *rescue) startNode(flags ...string) {
	r.node = startIn(r.t, r.t.TempDir(), append(flags, "--transition-delay", "0", "--keep-deleted", "1h", "--queues-on-provisioned", "--kms-keyring", r.keyring)...)
	r.client = proctest.Retrying(proctest.Client(r.endpoint, http.DefaultClient))
}

func (r *rescue) use(args ...string) string {
	r.t.Helper()
	return succeeds(r.t, append(args, "--endpoint", r.endpoint)...)
}

func (r *rescue) operate(args ...string) string {
	r.t.Helper()
	return succeeds(r.t, append(args, "--broker", r.operator)...)
}

func (r *rescue) restore(flags ...string) string {
	r.t.Helper()
	return r.operate(append([]string{"stream", "restore", "orders", "--from", r.location, "--kms-keyring", r.keyring}, flags...)...)
}

// refuses expects a restore without a keyring to fail with a text.
func (r *rescue) refuses(want string, flags ...string) {
	r.t.Helper()
	args := append([]string{"stream", "restore", "orders", "--from", r.location, "--broker", r.operator}, flags...)
	if out, stderr, status := proctest.Command(program, nil, args...); status != 1 || !strings.Contains(stderr, want) {
		r.t.Fatalf("%v: status %d, want %q: %s%s", args, status, want, out, stderr)
	}
}

// put puts each value with a call of its own, and returns the place of the last one.
func (r *rescue) put(values ...string) (last *kinesis.PutRecordOutput) {
	r.t.Helper()
	for _, value := range values {
		var err error
		last, err = r.client.PutRecord(r.t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: []byte(value)})
		must(r.t, err)
	}
	return last
}

func (r *rescue) export(stream string) []string {
	r.t.Helper()
	return slices.Collect(strings.Lines(r.use("tail", stream, "--from", "trim-horizon", "--no-follow", "--json")))
}

func (r *rescue) expectExport(stream string, want []string) {
	r.t.Helper()
	if got := r.export(stream); !slices.Equal(got, want) || len(want) == 0 {
		r.t.Fatalf("stream %s has\n%s\nwant\n%s", stream, got, want)
	}
}

func (r *rescue) purge() {
	r.t.Helper()
	r.use("stream", "delete", "orders", "--with-consumers", "--yes")
	r.operate("stream", "purge", "orders", "--yes")
	r.awaitGone()
}

func (r *rescue) awaitGone() {
	proctest.Eventually(r.t, func() error { return lacks(r.use("stream", "list"), "no streams") })
}

// after returns the values that follow a record in its shard.
func (r *rescue) after(place *kinesis.PutRecordOutput) (values []string) {
	r.t.Helper()
	it, err := r.client.GetShardIterator(r.t.Context(), &kinesis.GetShardIteratorInput{
		StreamName: new("orders"), ShardId: place.ShardId, ShardIteratorType: types.ShardIteratorTypeAfterSequenceNumber, StartingSequenceNumber: place.SequenceNumber,
	})
	must(r.t, err)
	page, err := r.client.GetRecords(r.t.Context(), &kinesis.GetRecordsInput{ShardIterator: it.ShardIterator})
	must(r.t, err)
	for _, record := range page.Records {
		values = append(values, string(record.Data))
	}
	return values
}

func (r *rescue) status() (out string, exit int) {
	out, _, exit = proctest.Command(program, nil, "cluster", "status", "--consumers", "--broker", r.operator)
	return out, exit
}

// settings returns what clients see of a stream besides its records.
func (r *rescue) settings() []any {
	ctx, s := r.t.Context(), proctest.AwaitActive(r.t, r.client, "orders")
	tags, err := r.client.ListTagsForStream(ctx, &kinesis.ListTagsForStreamInput{StreamName: s.StreamName})
	must(r.t, err)
	policy, err := r.client.GetResourcePolicy(ctx, &kinesis.GetResourcePolicyInput{ResourceARN: s.StreamARN})
	must(r.t, err)
	consumers, err := r.client.ListStreamConsumers(ctx, &kinesis.ListStreamConsumersInput{StreamARN: s.StreamARN})
	must(r.t, err)
	return []any{s, proctest.Shards(r.t, r.client, "orders"), tags.Tags, policy.Policy, consumers.Consumers}
}

// values returns the sorted values that a function has got, with their repeats.
func (h *handled) values() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []string
	for value, count := range h.counts {
		all = append(all, slices.Repeat([]string{value}, count)...)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// delivered returns the sorted values in the objects of a directory.
func delivered(t *testing.T, dir string) string {
	paths, err := filepath.Glob(filepath.Join(dir, "part*"))
	must(t, err)
	var values []string
	for _, path := range paths {
		content, err := os.ReadFile(path)
		must(t, err)
		values = append(values, strings.Fields(string(content))...)
	}
	slices.Sort(values)
	return strings.Join(values, " ")
}

func awaitEqual(t *testing.T, want string, get func() string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if got := get(); got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func TestStreamRestore(t *testing.T) {
	t.Parallel()
	r := newRescue(t)
	r.put("trimmed")
	cut := proctest.NextSecond()
	r.put("plain")
	r.use("stream", "encryption", "orders", "on")
	r.put("secret")
	r.use("stream", "split", "orders", "0")
	r.use("stream", "tags", "orders", "team=billing")
	r.use("stream", "retention", "orders", "30d")
	proctest.RegisterConsumer(t, r.client, "orders", "reader")
	arn := proctest.AwaitActive(t, r.client, "orders").StreamARN
	policy := `{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "kinesis:MergeShards", "Resource": "` + *arn + `"}}`
	_, err := r.client.PutResourcePolicy(t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: arn, Policy: &policy})
	must(t, err)
	inBackup := r.put("child")
	until := proctest.NextSecond()
	r.use("stream", "trim", "orders", "--before", cut.Format(time.RFC3339Nano), "--yes")
	proctest.NextSecond()
	r.put("late")
	records, settings := r.export("orders"), r.settings()
	r.operate("backup", r.location)
	lost := r.put("lost 1", "lost 2")
	r.refuses("never replaces a stream")

	// The newest backup lacks the stream.
	r.purge()
	r.operate("backup", r.location)
	r.refuses("--kms-keyring")
	must(t, lacks(r.restore(), "expire in 720 hours"))
	r.expectExport("orders", records)
	if got := r.settings(); !reflect.DeepEqual(got, settings) {
		want, _ := json.Marshal(settings)
		has, _ := json.Marshal(got)
		t.Errorf("the restored stream has\n%s\nwant\n%s", has, want)
	}
	first := r.put("new 1")
	if *first.SequenceNumber <= *lost.SequenceNumber || first.EncryptionType != types.EncryptionTypeKms {
		t.Errorf("the first new record has the number %s and the encryption %s, after %s", *first.SequenceNumber, first.EncryptionType, *lost.SequenceNumber)
	}
	if got, fromLost := r.after(inBackup), r.after(lost); !slices.Equal(got, []string{"late", "new 1"}) || !slices.Equal(fromLost, got[1:]) {
		t.Errorf("a checkpoint in the backup continues with %q, and a later one with %q", got, fromLost)
	}

	r.purge()
	r.restore()
	if second := r.put("new 2"); *second.SequenceNumber <= *first.SequenceNumber || !slices.Equal(r.after(first), []string{"new 2"}) {
		t.Errorf("after a second restore, %s follows %s, which continues with %q", *second.SequenceNumber, *first.SequenceNumber, r.after(first))
	}

	// The backup of a restored stream has the records' first arrival times.
	r.operate("backup", r.location)
	r.restore("--as", "all")
	r.expectExport("all", r.export("orders"))
	names := strings.Fields(succeeds(t, "restore", r.location, "--list"))
	r.refuses("--accept-loss trimmed", "--as", "early", "--until", until.Format(time.RFC3339Nano), "--kms-keyring", r.keyring)
	for i, backup := range []string{names[0], names[2]} {
		name := fmt.Sprint("early-", i)
		r.restore("--as", name, "--backup", backup, "--until", until.Format(time.RFC3339Nano), "--accept-loss", "trimmed")
		r.expectExport(name, records[:len(records)-1])
	}
	arn = proctest.AwaitActive(t, r.client, "all").StreamARN
	moved, err := r.client.GetResourcePolicy(t.Context(), &kinesis.GetResourcePolicyInput{ResourceARN: arn})
	must(t, err, lacks(*moved.Policy, `"Resource":"`+*arn+`"`), lacks(*moved.Policy, "kinesis:MergeShards"))

	r.startNode() // another cluster
	r.restore("--backup", names[0])
	r.expectExport("orders", records)
}

func TestStreamRestorePausesDeliveries(t *testing.T) {
	t.Parallel()
	calls, store := &handled{counts: map[string]int{}}, t.TempDir()
	var isDown atomic.Bool
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if isDown.Load() {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		calls.ServeHTTP(w, request)
	}))
	t.Cleanup(function.Close)
	r := newRescue(t, "--delivery-endpoint", "file://"+store, "--function", "charge="+function.URL)
	objects := func() string { return delivered(t, filepath.Join(store, "lake")) }
	r.use("channel", "create", "raw", "--stream", "orders", "--bucket", "lake", "--key-template", "part", "--freshness", "1s")
	r.use("mapping", "create", "charge", "orders", "--from", "trim-horizon")
	queue := r.use("queue", "create", "jobs", "orders", "--from", "trim-horizon")
	var acknowledged []string
	work := func() string {
		out, _, _ := proctest.Command(program, nil, "queue", "receive", strings.TrimSpace(queue), "--count", "10", "--ack", "--endpoint", r.endpoint)
		acknowledged = append(acknowledged, strings.Fields(out)...)
		return strings.Join(acknowledged, " ")
	}
	r.put("1")
	awaitEqual(t, "1", work)
	r.put("2")
	r.use("channel", "status", "raw", "--wait")
	proctest.Eventually(t, func() error {
		return lacks(strings.Join(strings.Fields(r.use("mapping", "describe", "charge", "--json")), ""), `"handled":2`)
	})
	r.operate("backup", r.location)

	// The copy's deliveries must not take the place of the original's.
	must(t, lacks(r.restore("--as", "copy"), "queue jobs-restored is paused; it was jobs"))
	r.use("queue", "delete", "jobs-restored", "--yes")
	r.use("channel", "delete", "raw-restored", "--yes")
	r.use("stream", "delete", "copy", "--yes")

	// The newest backup has the deleted stream with its last record, but without the queue and the channel.
	r.use("queue", "delete", "jobs", "--yes")
	r.use("channel", "delete", "raw", "--yes")
	isDown.Store(true)
	r.put("3")
	r.use("stream", "delete", "orders", "--yes")
	r.operate("backup", r.location)
	r.operate("stream", "purge", "orders", "--yes")
	r.awaitGone()
	const advice = "shardstream cluster resume-deliveries --stream orders"
	must(t, lacks(r.restore(), advice))
	isDown.Store(false)
	r.put("4")
	r.use("stream", "fence", "orders")
	r.use("stream", "unfence", "orders")
	if out, exit := r.status(); exit != 1 || strings.Count(out, advice) != 1 {
		t.Errorf("cluster status exits with %d:\n%s", exit, out)
	}
	received, _, _ := proctest.Command(program, nil, "queue", "receive", "jobs", "--wait", "1s", "--endpoint", r.endpoint)
	if received != "" || calls.values() != "1 2" || objects() != "1 2" {
		t.Fatalf("during the pause, the queue delivers %q, the function has %q, and the bucket %q", received, calls.values(), objects())
	}

	r.operate("cluster", "resume-deliveries", "--stream", "orders", "--yes")
	awaitEqual(t, "1 2 3 4", calls.values)
	awaitEqual(t, "1 2 3 4", objects)
	awaitEqual(t, "1 2 3 4", work)
	proctest.Eventually(t, func() error {
		if out, exit := r.status(); exit != 0 {
			return fmt.Errorf("cluster status exits with %d:\n%s", exit, out)
		}
		return nil
	})
}

func TestStreamRestoreContinuesOrIsGivenUp(t *testing.T) {
	t.Parallel()
	r := newRescue(t)
	r.putLines("orders", slices.Repeat([]string{strings.Repeat("x", 100)}, 2000))
	r.use("stream", "split", "orders", "0")
	r.use("stream", "encryption", "orders", "on")
	r.put("secret")
	r.use("stream", "encryption", "orders", "off")
	records := r.export("orders")
	r.operate("backup", r.location)
	r.purge()

	// The restore stops at the encrypted record.
	const unfinished = "stream orders is not readable yet"
	r.refuses("repeat this command to continue")
	out, _ := r.status()
	must(t, lacks(out, unfinished))
	r.use("stream", "delete", "orders", "--yes")
	r.awaitGone()
	if out, exit := r.status(); exit != 0 || strings.Contains(out, unfinished) {
		t.Errorf("after the deletion, cluster status exits with %d:\n%s", exit, out)
	}

	r.refuses("--kms-keyring")
	r.Kill(t)
	r.restart(t)
	_, readErr := r.client.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{
		StreamName: new("orders"), ShardId: new("shardId-000000000000"), ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
	})
	_, putErr := r.client.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: []byte("early")})
	if proctest.Code(readErr) != "ResourceNotFoundException" || proctest.Code(putErr) != "ResourceNotFoundException" {
		t.Errorf("during the restore, a read returns %v, and a put %v", readErr, putErr)
	}
	r.operate("backup", r.location)
	r.restore()
	r.expectExport("orders", records)
	if out, exit := r.status(); exit != 0 || strings.Contains(out, unfinished) {
		t.Errorf("after the restore, cluster status exits with %d:\n%s", exit, out)
	}
}

// TestStreamRestoreNamesApplicationsBeyondAReshard uses the leases that a KCL has after it has followed a split.
func TestStreamRestoreNamesApplicationsBeyondAReshard(t *testing.T) {
	t.Parallel()
	r := newRescue(t)
	r.put("parent")
	r.operate("backup", r.location)
	r.use("stream", "split", "orders", "0")
	child := r.put("child")
	type object = map[string]any
	api := proctest.API{Endpoint: r.endpoint, AccessKey: "dev", SecretKey: "dev", HTTP: http.DefaultClient}
	must(t, api.DynamoDB(t.Context(), "CreateTable", object{
		"TableName": "billing", "BillingMode": "PAY_PER_REQUEST", "KeySchema": []object{{"AttributeName": "leaseKey", "KeyType": "HASH"}},
		"AttributeDefinitions": []object{{"AttributeName": "leaseKey", "AttributeType": "S"}},
	}, nil))
	for shard, checkpoint := range map[string]string{"shardId-000000000000": "SHARD_END", *child.ShardId: *child.SequenceNumber} {
		lease := object{"leaseKey": object{"S": shard}, "checkpoint": object{"S": checkpoint}, "leaseCounter": object{"N": "1"}}
		must(t, api.DynamoDB(t.Context(), "PutItem", object{"TableName": "billing", "Item": lease}, nil))
	}
	r.purge()
	r.refuses("would skip all new records: billing")
	must(t, api.DynamoDB(t.Context(), "DeleteTable", object{"TableName": "billing"}, nil))
	r.restore()
}

// TestStreamRestoreFromPacks has records of many shards in each of several backups, and cuts the copy of that copy at a time.
func TestStreamRestoreFromPacks(t *testing.T) {
	t.Parallel()
	r := newRescue(t)
	r.use("stream", "create", "wide", "--shards", "20")
	sorted := func(stream string) []string { return slices.Sorted(slices.Values(r.export(stream))) }
	var early []string
	var until time.Time
	for round := range 4 {
		r.putLines("wide", slices.Repeat([]string{fmt.Sprint("round ", round)}, 50))
		if round == 1 {
			early, until = sorted("wide"), proctest.NextSecond()
			proctest.NextSecond()
		}
		r.operate("backup", r.location)
	}
	r.operate("stream", "restore", "wide", "--from", r.location, "--as", "copy")
	r.operate("backup", r.location)
	r.operate("stream", "restore", "copy", "--from", r.location, "--as", "early", "--backup", r.lastBackup(), "--until", until.Format(time.RFC3339Nano))
	for stream, want := range map[string][]string{"copy": sorted("wide"), "early": early} {
		if got := sorted(stream); !slices.Equal(got, want) {
			t.Errorf("the %d records of stream %s are not the %d original ones", len(got), stream, len(want))
		}
	}
}

func (r *rescue) putLines(stream string, lines []string) {
	r.t.Helper()
	if _, stderr, status := proctest.Command(program, strings.NewReader(strings.Join(lines, "\n")), "put", stream, "--endpoint", r.endpoint); status != 0 {
		r.t.Fatal(stderr)
	}
}

func (r *rescue) lastBackup() string {
	return slices.Max(strings.Fields(succeeds(r.t, "restore", r.location, "--list")))
}

// TestStreamRestoreRaisesASizeLimitThatTheCopyExceeds restores compressed records into a stream whose compression is off.
func TestStreamRestoreRaisesASizeLimitThatTheCopyExceeds(t *testing.T) {
	t.Parallel()
	r := newRescue(t)
	r.use("stream", "retention", "orders", "--max-size", "1MiB", "--yes")
	r.putLines("orders", slices.Repeat([]string{strings.Repeat("x", 1000)}, 3000))
	r.operate("backup", r.location)
	must(t, lacks(r.restore("--as", "fits"), "!size limit"), lacks(r.use("stream", "retention", "fits"), "up to 1MiB"))

	r.use("stream", "compression", "orders", "off")
	r.operate("backup", r.location)
	must(t, lacks(r.restore("--as", "plain"), "exceed the size limit of 1MiB, which is now 4MiB"), lacks(r.use("stream", "retention", "plain"), "up to 4MiB"))
	r.expectExport("plain", r.export("orders"))
}

func TestStreamRestoreLiftsNoProtectionUnasked(t *testing.T) {
	t.Parallel()
	a, b := startGuardedSites(t)
	location := t.TempDir()
	restore := "stream restore orders --from " + location
	b.run("mirror create orders --role blind --poll 200ms")
	b.operate("backup " + location)
	must(t, lacks(b.operate(restore+" --as copy"), "withholds its records", "add --accept-loss policies", "!unfenced"))
	b.run("stream delete orders --yes")
	awaitRefusal := func(s *mirrorSite, losses string) {
		proctest.Eventually(t, func() error { return lacks(s.operate(restore), "add --accept-loss "+losses) })
	}
	awaitRefusal(b, "policies,unfenced")

	location = t.TempDir()
	restore = "stream restore orders --from " + location
	a.run("stream fence orders")
	a.operate("backup " + location)
	a.run("stream delete orders --yes")
	awaitRefusal(a, "unfenced")
	must(t, lacks(b.operate(restore), "restored stream orders")) // the original stays fenced
}

func TestClusterRestoreToATimeKeepsARestoredStreamWhole(t *testing.T) {
	t.Parallel()
	r := newRescue(t)
	r.use("stream", "retention", "orders", "100y") // which reaches back before 1970, and must not look like a trim
	r.put("1", "2")
	records := r.export("orders")
	r.operate("backup", r.location)
	until := proctest.NextSecond()
	r.restore("--as", "copy")
	r.operate("backup", r.location)

	dir := t.TempDir()
	succeeds(t, "restore", r.location, "--data-dir", dir, "--until", until.Format(time.RFC3339Nano))
	r.node = startIn(t, dir)
	r.expectExport("copy", records)
}
