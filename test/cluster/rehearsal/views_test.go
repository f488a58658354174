//go:build linux

package rehearsal

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

const (
	viewRecord     = 1 << 10
	viewOverhead   = 128 // bounds a record's partition key and its share of the headers
	viewsPerSecond = 32
	// viewLimit keeps records for longer than an incident lasts, so a live subscriber must get all of them.
	viewLimit = 4 << 20
)

// views is a stream that is resharded while a size limit deletes its oldest records.
type views struct {
	*deployment
	*producer
	log  *logbook
	api  *kinesis.Client
	live *subscriber
}

func openViews(s *deployment, log *logbook, key *accessKey) *views {
	v := &views{deployment: s, log: log, api: s.client(s.Endpoint(), s.links.Clients, key)}
	v.producer = newProducer(s.t, v.api, "shop-views", 2)
	s.MustRun("stream", "retention", v.stream, "--max-size", fmt.Sprint(viewLimit>>20, "MiB"), "--yes")
	v.live = startSubscriber(s.t, v.api, log, v.producer, "live")
	return v
}

func (v *views) write(ctx context.Context) {
	every(ctx, time.Second, func(int) {
		began := time.Now()
		err := v.put(ctx, v.api, incompressible(viewsPerSecond, viewRecord)...)
		v.log.observe(failingViews, began, err != nil)
	})
}

// keepResharding alternates between three and two shards, which takes both splits and merges.
func (v *views) keepResharding(ctx context.Context) {
	every(ctx, 80*time.Second, func(n int) {
		_, err := v.api.UpdateShardCount(ctx, &kinesis.UpdateShardCountInput{
			StreamName: &v.stream, TargetShardCount: new(int32(3 - n%2)), ScalingType: types.ScalingTypeUniformScaling,
		})
		if err != nil && ctx.Err() == nil {
			v.t.Logf("a reshard of %s failed: %v", v.stream, err)
		}
	})
}

// checkRecords checks that the limit has deleted only the oldest records, and that new readers get all others.
// It reports whether the limit has deleted records of a shard that a reshard created.
func (v *views) checkRecords() (trimmedPastReshard bool) {
	t, k := v.t, proctest.Retrying(v.api)
	v.MustRun("stream", "retention", v.stream, "--max-size", "off") // so that all readers below see the same records
	proctest.AwaitActive(t, k, v.stream)
	arrivals, err := history.ReadArrivals(t.Context(), k, v.stream)
	testkit.Must(t, err)
	retained := digested(readsOf(arrivals))
	if len(retained) == 0 {
		t.Fatalf("%s has no records", v.stream)
	}
	written := v.live.finish(retained)
	history.Report(t, v.live.name, v.history.Check(readsOf(written)))

	cutoff := slices.MinFunc(arrivals, func(a, b history.Arrival) int { return a.Arrived.Compare(b.Arrived) }).Arrived
	var newest []history.Read
	for _, r := range written {
		if !r.Arrived.Before(cutoff) {
			newest = append(newest, r.Read)
		} else if r.ShardID > *v.shards[len(v.shards)-1].ShardId {
			trimmedPastReshard = true
		}
	}
	checkSame(t, v.stream+" from its oldest retained record on", retained, newest)
	t.Logf("%s: the size limit has left %d of %d records", v.stream, len(retained), len(written))
	if len(retained) < len(written) && len(retained)*(viewRecord+viewOverhead) < viewLimit*9/10 {
		t.Errorf("%s has kept less than 90 %% of its size limit", v.stream)
	}
	if len(retained)*viewRecord > 2*viewLimit { // the margin is one archived object of each shard
		t.Errorf("%s has kept more than twice its size limit", v.stream)
	}

	kcl := history.ReadFrom(t, k, v.stream, &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon})
	checkSame(t, v.stream+" in the order of the KCL", digested(readsOf(kcl.Sorted())), retained)
	// This subscriber begins in the first shards, which are empty by now. Its deliveries are late through no fault of the cluster.
	startSubscriber(t, v.api, newLogbook(), v.producer, "late").checkRecords(retained)
	return trimmedPastReshard
}
