package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

func (s *mirrorSite) trim(name string, before time.Time) {
	s.t.Helper()
	s.run(fmt.Sprint("stream trim ", name, " --yes --before ", before.UnixMilli()))
}

// countByTag returns how many readable records have each tag of put.
func (s *mirrorSite) countByTag(name string) map[string]int {
	s.t.Helper()
	counts := make(map[string]int)
	for _, r := range history.MustReadAll(s.t, s.k, name) {
		tag, _, _ := strings.Cut(r.Value, "-")
		counts[tag]++
	}
	return counts
}

func (s *mirrorSite) expectTags(name, want string) {
	s.t.Helper()
	if got := fmt.Sprint(s.countByTag(name)); got != "map["+want+"]" {
		s.t.Fatalf("%s has %s, want %s", name, got, want)
	}
}

// putLarge puts records of 64 KiB into the shard with a hash key, each in its own batch.
func (s *mirrorSite) putLarge(name, hashKey, tag string, count int) {
	s.t.Helper()
	for _, e := range batchOf(tag, 0, count, 64<<10) {
		_, err := s.k.PutRecord(s.t.Context(), &kinesis.PutRecordInput{StreamName: &name, PartitionKey: e.PartitionKey, ExplicitHashKey: &hashKey, Data: e.Data})
		must(s.t, err)
	}
}

func (s *mirrorSite) awaitFewer(name, tag string, than int) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error {
		if n := s.countByTag(name)[tag]; n >= than {
			return fmt.Errorf("%s has %d records with the tag %s", name, n, tag)
		}
		return nil
	})
}

// awaitLimitCheck returns after the cluster has enforced its size limits, which it shows with a new stream.
func (s *mirrorSite) awaitLimitCheck() {
	s.t.Helper()
	name := fmt.Sprint("control", time.Now().UnixMilli())
	s.run("stream create " + name + " --shards 1")
	s.run("stream retention " + name + " --max-size 1MiB --yes")
	for _, tag := range []string{"first", "second"} { // the check that trims the first records may still be running
		s.putLarge(name, "0", tag, 32)
		s.awaitFewer(name, tag, 32)
	}
}

// trimPastASplit leaves shard 0 of a stream closed and empty.
func (s *mirrorSite) trimPastASplit(name string) (checkpoint string) {
	s.t.Helper()
	checkpoint = *s.put(name, "old", 5)[0].SequenceNumber
	proctest.Split(s.t, s.k, name, shard0, middleHash)
	s.put(name, "old", 20)
	cutoff := nextSecond()
	s.put(name, "kept", 20)
	s.trim(name, cutoff)
	return checkpoint
}

// expectEmptyParent requires that each kind of reader gets from shard 0 to its two children.
func (s *mirrorSite) expectEmptyParent(name, checkpoint string) {
	t := s.t
	t.Helper()
	described, err := s.k.DescribeStream(t.Context(), &kinesis.DescribeStreamInput{StreamName: &name})
	must(t, err)
	if listed := proctest.Shards(t, s.k, name); len(listed) != 3 || len(described.StreamDescription.Shards) != 3 {
		t.Fatalf("%d shards are listed, and %d described", len(listed), len(described.StreamDescription.Shards))
	}
	open, err := s.k.ListShards(t.Context(), &kinesis.ListShardsInput{StreamName: &name, ShardFilter: &types.ShardFilter{Type: types.ShardFilterTypeAtLatest}})
	if err != nil || len(open.Shards) != 2 {
		t.Fatalf("the open shards are %+v: %v", open, err)
	}
	it, err := s.k.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{
		StreamName: &name, ShardId: new(shard0), ShardIteratorType: types.ShardIteratorTypeAfterSequenceNumber, StartingSequenceNumber: &checkpoint,
	})
	must(t, err)
	page, err := s.k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: it.ShardIterator})
	if err != nil || len(page.Records) > 0 || len(page.ChildShards) != 2 {
		t.Fatalf("a poller gets %+v: %v", page, err)
	}
	got, children, err := follow(t.Context(), s.k, proctest.RegisterConsumer(t, s.k, name, "c"), shard0, func([]string) bool { return false })
	if err != nil || len(got) > 0 || len(children) != 2 {
		t.Fatalf("a subscriber gets %v and %d children: %v", got, len(children), err)
	}
	s.expectTags(name, "kept:20")
}

func TestTrimKeepsLineage_I32(t *testing.T) {
	t.Parallel()
	s := startSite(t, "--stream", "orders")
	checkpoint := s.trimPastASplit("orders")
	s.run("stream retention orders 48h") // this saves the trim's time as that of the expiry, and waits for the controller
	s.expectEmptyParent("orders", checkpoint)
}

// startEmpty gives the site a new data directory, and another release for its server and its commands.
func (s *mirrorSite) startEmpty(binary string) {
	s.Kill(s.t)
	s.Wipe(s.t)
	s.Cluster.Program = binary
	cluster.Serve(s.t, s.Node)
}

func release120(t *testing.T) string {
	binary := os.Getenv("SHARDSTREAM_120")
	if binary == "" {
		t.Skip("`make test ONLY=upgrade` runs it with release 1.2.0")
	}
	return binary
}

func TestNewMirrorOfATrimmedStreamHasItsLineage_M1(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders")
	checkpoint := source.trimPastASplit("orders")
	m := startMirrorSite(t, source.Endpoint())
	m.mirror("orders")
	m.catchUp("orders") // without a gap
	m.expectTags("orders", "kept:20")
	m.expectEmptyParent("orders", checkpoint)
}

// The mirror copies all records of a stream as one batch, so the trim ends inside that batch.
func TestTrimOfAMirrorReachesEveryReader_I32(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	streams := []string{"mapped", "queued"}
	for _, name := range streams {
		a.run("stream create " + name + " --shards 1")
		a.put(name, "old", 7)
	}
	cutoff := nextSecond()
	for _, name := range streams {
		a.put(name, "kept", 5)
		b.mirror(name)
		b.awaitRecords(name, 12)
	}
	b.createConsumers(streams, " --standby")
	for _, name := range streams {
		b.trim(name, cutoff)
		b.expectTags(name, "kept:5")
		b.run("mirror promote " + name + " --force --yes --accept-loss unfenced")
	}
	got, _, err := follow(t.Context(), b.k, proctest.RegisterConsumer(t, b.k, "mapped", "c"), shard0, func(got []string) bool { return len(got) > 0 })
	if err != nil || len(got) != 5 {
		t.Errorf("a subscriber gets %d records: %v", len(got), err)
	}
	proctest.Eventually(t, func() error {
		b.work(streams)
		if n := b.handled.size(); n != 10 {
			return fmt.Errorf("the mapping and the queue have delivered %d records", n)
		}
		return nil
	})
	b.restore(b.backUp())
	b.expectTags("mapped", "kept:5")
}

func TestMirrorContinuesAfterATrimOfAllRecords_M1(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders")
	m := startMirrorSite(t, source.Endpoint())
	source.put("orders", "old", 10)
	m.mirror("orders")
	m.awaitRecords("orders", 10)
	m.trim("orders", nextSecond())
	m.expectTags("orders", "")
	m.Kill(t)
	source.put("orders", "new", 3)
	m.StartAndWait(t)
	m.catchUp("orders")
	m.expectTags("orders", "new:3")
}

func TestOtherSitesKnowWhatATrimmedMirrorHadCopied_M1(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	c := startMirrorSite(t, b.Endpoint())
	a.run("stream create orders --shards 1")
	last := *a.put("orders", "old", 10)[9].SequenceNumber
	for _, m := range []*mirrorSite{b.mirrorSite, c} {
		m.mirror("orders")
		m.awaitRecords("orders", 10)
	}
	c.Kill(t)
	b.trim("orders", nextSecond())
	must(t, lacks(b.run("mirror promote orders --force --yes --accept-loss unfenced"), last))
	c.StartAndWait(t)
	c.catchUp("orders") // without a gap

	a.put("orders", "diverged", 3)
	a.run("stream fence orders")
	must(t, lacks(a.run("mirror create orders --replace --dry-run --role "+proctest.SourceRole), " 3 records that the source never got"))
}

// Nobody but the gateway can see that nearly all bytes of this encrypted batch belong to its first records.
func TestSizeLimitKeepsEnoughOfEncryptedCopies_I32(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders:2")
	m := startMirrorSite(t, source.Endpoint())
	for range 15 {
		source.putLarge("orders", "0", "large", 1)
		source.putLarge("orders", middleHash, "large", 1)
	}
	for range 10 {
		source.put("orders", "small", 40)
	}
	m.mirror("orders", "--kms-key alias/aws/kinesis")
	m.awaitRecords("orders", 430)
	m.run("stream retention orders --yes --max-size 1MiB")
	m.awaitLimitCheck()
	if got := m.countByTag("orders"); got["small"] != 400 || got["large"] < 14 {
		t.Errorf("the limit has kept %v", got)
	}
}

func TestSizeLimitDeletesTheOldestCopies_I32(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders:2")
	m := startMirrorSite(t, source.Endpoint())
	source.putLarge("orders", "0", "old", 96)
	source.putLarge("orders", middleHash, "new", 2) // this shard's copy ends first
	m.mirror("orders")
	m.awaitRecords("orders", 98)
	limit := func(mib int) {
		t.Helper()
		m.run(fmt.Sprintf("stream retention orders --yes --max-size %dMiB", mib))
		m.awaitFewer("orders", "old", 16*(mib+1)) // one batch is the margin
		if got := m.countByTag("orders"); got["new"] != 2 || got["old"] < 14*mib-2 {
			t.Fatalf("a limit of %d MiB has kept %v", mib, got)
		}
	}
	limit(4)
	m.run("mirror promote orders --force --yes --accept-loss unfenced")
	limit(2)
}

// Without compression in the log, these records are a hundred times smaller in the archive.
func TestSizeLimitIgnoresWhereRecordsAre_I32(t *testing.T) {
	t.Parallel()
	archive := []string{"--archive", t.TempDir(), "--archive-after", "1h"}
	s := startSite(t, append([]string{"--stream", "orders", "--default-compression", "off"}, archive...)...)
	s.run("stream retention orders --max-size 1MiB --yes")
	record := batchOf("old", 0, 1, 32<<10)
	for range 100 {
		_, err := s.k.PutRecords(t.Context(), &kinesis.PutRecordsInput{StreamName: new("orders"), Records: record})
		must(t, err)
	}
	s.awaitLimitCheck()
	s.expectTags("orders", "old:100")

	backup := s.backUp()
	s.Flags = slices.DeleteFunc(s.Flags, func(flag string) bool { return slices.Contains(archive, flag) })
	s.restore(backup)
	s.awaitLimitCheck()
	s.expectTags("orders", "old:100")
	s.restore(s.backUp())
	s.awaitLimitCheck()
	s.expectTags("orders", "old:100")

	s.putLarge("orders", "0", "new", 32)
	s.awaitFewer("orders", "new", 17)
}

// TestPreviousReleaseAndItsTrims upgrades a node on which 1.2.0 has left records that this release would have deleted.
func TestPreviousReleaseAndItsTrims(t *testing.T) {
	before := release120(t)
	t.Parallel()
	source, s := newFailoverSites(t)
	s.startEmpty(before)

	s.run("stream create split --shards 1")
	checkpoint := s.trimPastASplit("split")
	s.run("stream retention split 48h")

	source.run("stream create promoted --shards 1")
	source.put("promoted", "old", 7)
	cutoff := nextSecond()
	s.mirror("promoted")
	s.awaitRecords("promoted", 7)
	s.run("mirror promote promoted --force --yes")
	s.trim("promoted", cutoff) // deletes nothing

	source.run("stream create replaced --shards 1")
	source.putLarge("replaced", "0", "old", 64)
	s.run("stream create replaced --shards 1")
	s.run("stream retention replaced --max-size 1MiB --yes")
	s.run("stream fence replaced")
	s.mirror("replaced", "--replace")
	s.awaitRecords("replaced", 64)

	s.Kill(t)
	s.Cluster.Program = program
	cluster.Serve(t, s.Node)
	s.expectEmptyParent("split", checkpoint)
	s.awaitLimitCheck()
	s.expectTags("promoted", "old:7")
	s.expectTags("replaced", "old:64")

	s.trim("promoted", cutoff)
	s.expectTags("promoted", "")
	s.run("stream retention replaced --max-size 1MiB --yes")
	s.awaitFewer("replaced", "old", 40)
}
