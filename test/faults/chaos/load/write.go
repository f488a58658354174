package load

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
	"shardstream/test/harness/pack"
)

// write sends one put request at a time until ctx ends. Writers with odd numbers use the SDK's
// retries, so the outcome of their failed requests is always unknown.
func (l *Load) write(ctx context.Context, writer int) {
	rnd := rand.New(rand.NewPCG(l.cfg.Seed, uint64(writer)+1))
	retries := writer%2 == 1
	ticker := time.NewTicker(l.paced(writePace))
	defer ticker.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if l.paused.Load() {
			continue
		}
		count := 1
		if n%2 == 1 {
			count = 1 + rnd.IntN(maxBatch)
		}
		entries := make([]types.PutRecordsRequestEntry, count)
		for i := range entries {
			key := fmt.Sprintf("w%d-%d", writer, i)
			value := fmt.Sprintf("%s/%d/%s", key, n, pack.Noise(rnd.IntN(l.cfg.Padding)))
			if n%8 < 6 { // the noise fills the disks, and this part makes the larger batches worth compressing
				value += strings.Repeat("x", 200+len(value)/4)
			}
			entries[i] = types.PutRecordsRequestEntry{PartitionKey: &key, Data: []byte(value)}
		}
		gateway := writer + n
		if l.cfg.Stay {
			gateway = writer / 2 // without the division, all writers with retries would share a gateway
		}
		k := l.client(gateway)
		if retries {
			k = l.retries[gateway%len(l.retries)]
		}
		// Finish a request that has started, because its outcome matters.
		one, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
		l.rec.put(l.putAll(one, k, entries, retries)...)
		cancel()
	}
}

// putAll puts the records in one request and returns the outcome of each.
func (l *Load) putAll(ctx context.Context, k *kinesis.Client, entries []types.PutRecordsRequestEntry, retries bool) []judge.Put {
	puts := make([]judge.Put, len(entries))
	called := l.Now()
	var results []types.PutRecordsResultEntry
	var err error
	if len(entries) == 1 {
		var out *kinesis.PutRecordOutput
		out, err = k.PutRecord(ctx, &kinesis.PutRecordInput{StreamName: &l.cfg.Stream, PartitionKey: entries[0].PartitionKey, Data: entries[0].Data, ExplicitHashKey: entries[0].ExplicitHashKey})
		if err == nil {
			results = []types.PutRecordsResultEntry{{ShardId: out.ShardId, SequenceNumber: out.SequenceNumber}}
		}
	} else {
		var out *kinesis.PutRecordsOutput
		out, err = k.PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: &l.cfg.Stream, Records: entries})
		if err == nil {
			results = out.Records
		}
	}
	returned := l.Now()
	refused := false
	if err != nil {
		var complaint string
		if refused, complaint = judgeError(err); complaint != "" {
			l.rec.complain("put", complaint)
		}
		refused = refused && !retries // an earlier attempt may have stored the records
	} else if len(results) != len(entries) {
		l.rec.complain("put", fmt.Sprintf("%d results for %d records", len(results), len(entries)))
	}
	for i, e := range entries {
		puts[i] = judge.Put{Key: *e.PartitionKey, Value: shortened(e.Data), Called: called, Returned: returned}
		switch {
		case refused:
			puts[i].Outcome = judge.Refused
		case i < len(results) && results[i].SequenceNumber != nil:
			puts[i].Outcome = judge.Acknowledged
			puts[i].Place = judge.Place{Shard: *results[i].ShardId, Sequence: *results[i].SequenceNumber}
		case i < len(results) && aws.ToString(results[i].ErrorCode) == throttled && !retries:
			puts[i].Outcome = judge.Refused
		}
	}
	return puts
}

// throttled is the error code of a record that exceeds a shard's limits.
const throttled = "ProvisionedThroughputExceededException"

// ProbeKey returns the partition key of the prober for a hash key and a gateway. A prober has one
// put in flight at a time.
func ProbeKey(hashKey string, gateway int) string {
	return fmt.Sprintf("probe-of-%s-by-gateway-%d", hashKey, gateway+1)
}

// ProbedThrough returns the gateway that ProbeKey encoded in key, and reports whether key belongs to
// a prober.
func ProbedThrough(key string) (gateway int, is bool) {
	_, number, is := strings.Cut(key, "-by-gateway-")
	gateway, err := strconv.Atoi(number)
	return gateway - 1, is && err == nil
}

// probe puts records to a hash key through one gateway.
func (l *Load) probe(ctx context.Context, gateway int, hashKey string) {
	ticker := time.NewTicker(l.cfg.Probe)
	defer ticker.Stop()
	key, shard := ProbeKey(hashKey, gateway), ""
	for n := 0; ctx.Err() == nil; n++ {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if l.paused.Load() {
			continue
		}
		entry := types.PutRecordsRequestEntry{PartitionKey: &key, Data: fmt.Appendf(nil, "%s/%d", key, n), ExplicitHashKey: &hashKey}
		one, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
		put := l.putAll(one, l.client(gateway), []types.PutRecordsRequestEntry{entry}, false)[0]
		cancel()
		l.rec.put(put)
		shard = cmp.Or(put.Place.Shard, shard)
		l.cfg.Observe("puts to hash key "+hashKey, l.cfg.Stream+"/"+shard, l.started.Add(put.Called), put.Outcome != judge.Unknown)
	}
}

// shortened returns data as histories store it. Long data becomes a prefix and a hash.
func shortened(data []byte) string {
	const most = 64
	if len(data) <= most {
		return string(data)
	}
	sum := sha256.Sum256(data)
	return string(data[:most-16]) + hex.EncodeToString(sum[:8])
}

// Writable waits until a put to every open shard succeeds. If ctx ends first, the error names the
// shards that failed in the last round.
func (l *Load) Writable(ctx context.Context) error {
	for n := 0; ; n++ {
		missing, err := l.notWritable(ctx, n)
		if len(missing) == 0 && err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("no put succeeds in %v: %w", missing, err)
		}
		wait.For(ctx, 100*time.Millisecond)
	}
}

// notWritable puts a record to every open shard, and returns the shards whose put failed.
func (l *Load) notWritable(ctx context.Context, n int) (missing []string, last error) {
	shards, err := l.allShards(ctx, l.client(n))
	if err != nil {
		return []string{"unknown shards"}, err
	}
	for _, s := range shards {
		if s.SequenceNumberRange.EndingSequenceNumber != nil {
			continue
		}
		key, value := "probe-"+*s.ShardId, fmt.Sprintf("probe-%s/%d", *s.ShardId, n)
		one, cancel := context.WithTimeout(ctx, 15*time.Second)
		p := judge.Put{Key: key, Value: shortened([]byte(value)), Called: l.Now()}
		out, err := l.client(n).PutRecord(one, &kinesis.PutRecordInput{
			StreamName: &l.cfg.Stream, PartitionKey: &key, Data: []byte(value), ExplicitHashKey: s.HashKeyRange.StartingHashKey,
		})
		cancel()
		p.Returned = l.Now()
		if err != nil {
			missing, last = append(missing, *s.ShardId), err
		} else {
			p.Outcome, p.Place = judge.Acknowledged, judge.Place{Shard: *out.ShardId, Sequence: *out.SequenceNumber}
		}
		l.rec.put(p)
	}
	return missing, last
}
