package cluster

import (
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const diskMiB = 96

// smallDisks is a cluster with small disks in three zones, and one stream of records that do not compress.
type smallDisks struct {
	*cluster
	t      *testing.T
	api    *kinesis.Client
	shards []types.Shard
	sent   int
	stored map[string]uint32 // the checksums of the acknowledged records, by partition key
}

func startSmallDisks(t *testing.T, brokers int, shards int32, flags ...string) *smallDisks {
	t.Parallel()
	c := newCluster(t, brokers, slices.Concat(harness.TinyDisk, flags)...)
	for i, n := range c.Brokers {
		n.Zone = fmt.Sprint("zone-", i%3)
		n.LimitDisk(t, diskMiB<<20)
	}
	c.addGateway("--request-timeout", "5s", "--queues-on-provisioned")
	c.up(t).createStream(t, stream, shards)
	return &smallDisks{cluster: c, t: t, api: c.client(), shards: proctest.Shards(t, c.client(), stream), stored: make(map[string]uint32)}
}

// put sends one MiB to the shards in turn, and returns a refusal.
func (d *smallDisks) put() error {
	records := make([]types.PutRecordsRequestEntry, 64)
	for i := range records {
		d.sent++
		hash := d.shards[d.sent%len(d.shards)].HashKeyRange.StartingHashKey
		records[i] = types.PutRecordsRequestEntry{PartitionKey: new(fmt.Sprint(d.sent)), ExplicitHashKey: hash, Data: make([]byte, 16<<10)}
		rand.Read(records[i].Data)
	}
	out, err := d.api.PutRecords(d.t.Context(), &kinesis.PutRecordsInput{StreamName: new(stream), Records: records})
	if err != nil {
		return err
	}
	for i, r := range out.Records {
		if r.ErrorCode != nil {
			err = fmt.Errorf("%s: %s", *r.ErrorCode, *r.ErrorMessage)
		} else {
			d.stored[*records[i].PartitionKey] = crc32.ChecksumIEEE(records[i].Data)
		}
	}
	return err
}

func (d *smallDisks) fill(mib int) {
	for range mib {
		proctest.Eventually(d.t, d.put)
	}
}

// fillUp puts until the refusals that name the disk persist. The first refusals end when a checkpoint deletes journal files.
func (d *smallDisks) fillUp() {
	const persistence = 5 * time.Second
	lastAccepted := time.Now()
	proctest.Eventually(d.t, func() error {
		for range diskMiB {
			stored := len(d.stored)
			err := d.put()
			if len(d.stored) > stored {
				lastAccepted = time.Now()
			}
			switch {
			case err == nil:
			case strings.Contains(err.Error(), "disk") && time.Since(lastAccepted) > persistence:
				return nil
			default:
				return err
			}
		}
		return fmt.Errorf("no refusal after %d records", d.sent)
	})
}

// read returns the checksums of the stream's records, by partition key.
func (d *smallDisks) read() map[string]uint32 {
	got := make(map[string]uint32)
	for _, r := range history.MustReadAll(d.t, proctest.Retrying(d.api), stream) {
		got[r.Key] = crc32.ChecksumIEEE([]byte(r.Value))
	}
	return got
}

// checkRecords checks that the stream has the acknowledged records, and none of the trimmed ones.
func (d *smallDisks) checkRecords(trimmed map[string]uint32) {
	d.t.Helper()
	got := d.read()
	for key, sum := range d.stored {
		if _, isTrimmed := trimmed[key]; (got[key] == sum) == isTrimmed {
			d.t.Fatalf("record %s of %d is trimmed: %t, and has the checksum %x", key, d.sent, isTrimmed, got[key])
		}
	}
}

func (d *smallDisks) operate(args ...string) string {
	d.t.Helper()
	out, err := d.Operate(d.t.Context(), args...)
	must(d.t, err)
	return out
}

// trimAsAdvised runs the trim that a finding advises, and waits for the end of that finding.
func (d *smallDisks) trimAsAdvised(what string, before time.Time) {
	line := strings.Join(d.advised(d.t, what, "stream trim"), " ") + " --yes"
	d.obey(d.t, strings.Fields(strings.NewReplacer("NAME", stream, "TIME", before.UTC().Format(time.RFC3339Nano)).Replace(line)))
	d.awaitNoFinding(d.t, what)
}

func (d *smallDisks) awaitUsageBelow(share float64) {
	proctest.Eventually(d.t, func() error {
		for _, n := range d.Brokers {
			if usage := n.DiskUsage(d.t); usage >= share {
				return fmt.Errorf("%s uses %.2f of its disk", n.Name, usage)
			}
		}
		return nil
	})
}

// addGroup starts three more brokers.
func (d *smallDisks) addGroup(mib int64) {
	for i := range 3 {
		n := d.add()
		n.Zone = fmt.Sprint("zone-", i)
		n.LimitDisk(d.t, mib<<20)
		n.StartAndWait(d.t)
	}
}

func TestRepairWaitsForDiskSpace(t *testing.T) {
	d := startSmallDisks(t, 6, 16, "--replace-after", "5s")
	d.fill(110)
	d.awaitFinding(t, "if zone zone-", "add brokers")
	d.awaitHealthy(t)
	d.Brokers[2].Kill(t)
	d.Brokers[5].Kill(t)
	d.awaitFinding(t, "for disk space on broker", "stream trim")
	d.fill(2)
	d.checkRecords(nil)

	d.trimAsAdvised("for disk space on broker", time.Now())
	d.awaitStatus(t, func(s status) error {
		if s.Shards.UnderReplicated > 0 {
			return fmt.Errorf("the repair is not finished: %+v", s.Findings)
		}
		return nil
	})
}

func TestRebalanceEvensOutDisksOfDifferentSizes(t *testing.T) {
	d := startSmallDisks(t, 3, 16, "--auto-rebalance", "off")
	d.fillUp()
	d.addGroup(2 * diskMiB)
	proctest.Eventually(t, func() error {
		var plan struct{ Replicas int }
		if err := d.Ask(t.Context(), &plan, "cluster", "rebalance", "--dry-run"); err != nil || plan.Replicas < 30 || plan.Replicas > 39 {
			return fmt.Errorf("the dry run would copy %d of 48 replicas: %v", plan.Replicas, err)
		}
		return nil
	})
	t.Log(d.operate("cluster", "rebalance", "--dry-run"))
	d.repeat(t, "rebalance", "--wait")
	d.awaitUsageBelow(0.5)
	d.fill(1)
	d.checkRecords(nil)
}

func TestShardsLeaveAFullDiskByThemselves(t *testing.T) {
	d := startSmallDisks(t, 3, 16, "--replace-after", "5s")
	d.fillUp()
	d.addGroup(diskMiB)
	d.awaitUsageBelow(0.8)
	d.fill(1)
	d.checkRecords(nil)
}

func TestTrimCuresFullDisks(t *testing.T) {
	d := startSmallDisks(t, 3, 4)
	d.fill(40)
	// The commands on both sides of the time keep it apart from the arrival times.
	_, err := d.Run(t.Context(), "queue", "create", "jobs", stream, "--from", "trim-horizon", "--endpoint", d.endpoint)
	must(t, err)
	trimmed, before := maps.Clone(d.stored), time.Now()
	for _, through := range []string{"--broker=" + d.Addresses(), "--endpoint=" + d.endpoint} {
		proctest.Eventually(t, func() error {
			_, errs, code := proctest.Command(program, nil, "stream", "trim", stream, "--before", "now", through)
			if code != 1 || !strings.Contains(errs, "jobs (queue) loses unread records") || !strings.Contains(errs, "--yes") {
				return fmt.Errorf("without a confirmation: status %d: %s", code, errs)
			}
			return nil
		})
	}
	d.fillUp()
	d.trimAsAdvised("is almost full", before)
	d.awaitUsageBelow(0.7)
	d.fill(1)
	d.awaitHealthy(t)
	d.Named(d.describe(t, stream)[0].Leader).Kill(t)
	d.checkRecords(trimmed)
}

func TestArchiveMakesRoom(t *testing.T) {
	bucket := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(bucket, 0o700))
	d := startSmallDisks(t, 3, 8, "--archive", bucket, "--archive-when-full")
	for pace := time.Tick(50 * time.Millisecond); d.sent < 3*diskMiB*64; <-pace {
		d.awaitUsageBelow(0.8) // on a busy machine, the bucket takes less than this rate
		if err := d.put(); err != nil && strings.Contains(err.Error(), "disk") {
			t.Fatalf("after %d records: %v", d.sent, err)
		}
	}
	must(t, os.Rename(bucket, bucket+".down"))
	d.fillUp()
	d.awaitFinding(t, "archive", "")
	// An upload that was in flight may have created the directory again. What it wrote there must not count.
	proctest.Eventually(t, func() error { return datadir.Replace(bucket, bucket+".down") })
	d.fill(10)
	d.checkRecords(nil)
}

func TestArchiveTakesOnlyItsStreamsWithoutTheFlag(t *testing.T) {
	bucket := t.TempDir()
	d := startSmallDisks(t, 3, 2, "--archive", bucket)
	d.fillUp()
	d.awaitFinding(t, "is almost full", "")
	if bytes := bytesBelow(bucket); bytes > 16<<10 {
		t.Errorf("the bucket has %d bytes", bytes)
	}
	_, err := d.Run(t.Context(), "stream", "retention", stream, "48h", "--endpoint", d.endpoint)
	must(t, err)
	d.fill(10)
	d.checkRecords(nil)
}

func TestStreamStaysWithinItsSizeLimit(t *testing.T) {
	t.Parallel()
	for _, shards := range []int32{4, 400} {
		t.Run(fmt.Sprint(shards, " shards"), func(t *testing.T) {
			const limitMiB = 24
			d := startSmallDisks(t, 3, shards)
			d.operate("stream", "retention", stream, "--max-size", fmt.Sprint(limitMiB, "MiB"), "--yes")
			var onDisk int64
			for range 2 * diskMiB / 16 {
				d.fill(16)
				proctest.Eventually(t, func() error {
					var size struct{ Bytes int }
					if err := d.Ask(t.Context(), &size, "stream", "describe", stream); err != nil || size.Bytes > limitMiB<<20 {
						return fmt.Errorf("the stream has %d bytes: %v", size.Bytes, err)
					}
					return nil
				})
				onDisk = max(onDisk, bytesBelow(filepath.Join(d.Brokers[0].Dir, "shards")))
			}
			got := d.read()
			t.Logf("the stream has %.1f MiB, and had at most %d MiB of files", float64(len(got))/64, onDisk>>20)
			if len(got) > limitMiB*64*105/100 || shards == 4 && onDisk > 2*limitMiB<<20 { // 400 slow shards use shared files
				t.Errorf("the stream has %d records of 16 KiB", len(got))
			}
			for i := range limitMiB * 64 * 2 / 3 {
				if key := fmt.Sprint(d.sent - i); d.stored[key] != 0 && got[key] != d.stored[key] {
					t.Fatalf("record %s of %d is gone", key, d.sent)
				}
			}
		})
	}
}

func bytesBelow(dir string) (bytes int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() { // a broker deletes files meanwhile
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}
