package cluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/faults/chaos/powerfs"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

const slowSync = 300 * time.Millisecond

// mountDisks gives each broker a disk whose syncs can be delayed.
func (z *threeZones) mountDisks() {
	if err := powerfs.Available(); err != nil {
		z.t.Skip(err)
	}
	z.disks = make(map[*broker]*powerfs.Mount)
	for _, b := range z.Brokers {
		backing := b.Dir + "-backing"
		must(z.t, errors.Join(os.Mkdir(b.Dir, 0o700), os.Mkdir(backing, 0o700)))
		disk, err := powerfs.New(b.Dir, backing)
		must(z.t, err)
		z.Cleanup(func() { must(z.t, disk.Close()) })
		z.disks[b] = disk
	}
}

// callLeaseStore calls an operation of the DynamoDB API.
func (z *threeZones) callLeaseStore(operation, body string) error {
	ctx := z.t.Context()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, z.gateways[0].Endpoint(), strings.NewReader(body))
	must(z.t, err)
	r.Header.Set("Content-Type", "application/x-amz-json-1.0")
	r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	key := aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}
	must(z.t, v4.NewSigner().SignHTTP(ctx, key, r, "UNSIGNED-PAYLOAD", "dynamodb", "us-east-1", time.Now()))
	response, err := z.HTTP.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", operation, text)
	}
	return err
}

// medianLatencies alternates between a put to all shards and a checkpoint for a while. A failed call counts as very slow.
func (z *threeZones) medianLatencies(shards []types.Shard, length time.Duration) (put, checkpoint time.Duration) {
	k := z.through(0)
	calls := [2]func() bool{
		func() bool {
			in := &kinesis.PutRecordsInput{StreamName: new(stream)}
			for _, s := range shards {
				in.Records = append(in.Records, types.PutRecordsRequestEntry{
					PartitionKey: new("k"), ExplicitHashKey: s.HashKeyRange.StartingHashKey, Data: []byte(rand.Text()),
				})
			}
			out, err := k.PutRecords(z.t.Context(), in)
			return err == nil && *out.FailedRecordCount == 0
		},
		func() bool {
			return z.callLeaseStore("PutItem", `{"TableName":"app","Item":{"leaseKey":{"S":"k"},"checkpoint":{"S":"`+rand.Text()+`"}}}`) == nil
		},
	}
	var took [len(calls)][]time.Duration
	for end, pace := time.Now().Add(length), time.Tick(50*time.Millisecond); time.Now().Before(end); <-pace {
		for i, call := range calls {
			began, latency := time.Now(), proctest.MaxWait
			if call() {
				latency = time.Since(began)
			}
			took[i] = append(took[i], latency)
		}
	}
	median := func(all []time.Duration) time.Duration {
		slices.Sort(all)
		return all[len(all)/2].Round(100 * time.Microsecond)
	}
	return median(took[0]), median(took[1])
}

// TestLinksAreGoodButOneDiskIsSlow gives each broker a turn, so that the slow disk meets each leadership.
func TestLinksAreGoodButOneDiskIsSlow(t *testing.T) {
	form.Alone(t, "test-long", "links")
	for name, flags := range map[string][]string{"defaults": nil, "spread": {"--leaders", "spread"}, "two": {"--acknowledge", "two"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := startThreeZones(t, false, func(z *threeZones) {
				z.BrokerFlags = append(z.BrokerFlags, flags...)
				z.mountDisks()
			})
			must(t, z.callLeaseStore("CreateTable", `{"TableName":"app","BillingMode":"PAY_PER_REQUEST",
				"AttributeDefinitions":[{"AttributeName":"leaseKey","AttributeType":"S"}],"KeySchema":[{"AttributeName":"leaseKey","KeyType":"HASH"}]}`))
			_, follower := z.roles()
			z.avoidSlowDisk(follower) // first, because leaderships move in the other turns
			for _, b := range z.Brokers {
				if b != follower {
					z.avoidSlowDisk(b)
				}
			}
		})
	}
}

// avoidSlowDisk slows a broker's disk, measures the latencies, and waits for the recovery.
func (z *threeZones) avoidSlowDisk(victim *broker) {
	t := z.t
	led := func(s status) (shards int) {
		for _, n := range s.Nodes {
			if n.Node == victim.Name {
				shards = n.Leads
			}
		}
		return shards
	}
	shards := proctest.Shards(t, z.through(0), stream)
	normalPut, normalCheckpoint := z.medianLatencies(shards, 5*time.Second)
	before := z.awaitHealthy(t)
	z.disks[victim].Slow(slowSync)
	z.medianLatencies(shards, 20*time.Second)
	put, checkpoint := z.medianLatencies(shards, 5*time.Second)
	t.Logf("%s led %d shards, and Raft: %t. Medians before and after 20 s: put %v and %v, checkpoint %v and %v",
		victim.Name, led(before), before.Raft.Leader == victim.Name, normalPut, put, normalCheckpoint, checkpoint)
	proctest.Eventually(t, func() error {
		if put, checkpoint := z.medianLatencies(shards, time.Second); put > 3*normalPut || checkpoint > 3*normalCheckpoint {
			return fmt.Errorf("puts stay at %v, and checkpoints at %v", put, checkpoint)
		}
		return nil
	})
	z.awaitFinding(t, "broker "+victim.Name+" is slow: its fsync", "rejoins")
	z.awaitStatus(t, func(s status) error {
		ratio, err := victim.Metric(t.Context(), `shardstream_slow_broker_ratio{broker="`+victim.Name+`"}`)
		if ratio == 0 || s.Healthy || led(s) > 0 || s.Raft.Leader == victim.Name {
			return fmt.Errorf("the alert's metric is %v, and the status is %+v", ratio, s)
		}
		return err
	})
	z.disks[victim].Heal()
	healed := time.Now()
	z.awaitHealthy(t)
	t.Logf("healthy %.0f s after the disk", time.Since(healed).Seconds())
}

func TestLinksAreGoodButAllDisksAreSlow(t *testing.T) {
	form.Alone(t, "test-long", "links")
	z := startThreeZones(t, false, (*threeZones).mountDisks)
	for _, disk := range z.disks {
		disk.Slow(slowSync)
	}
	z.expectNoSlowBroker()
}
