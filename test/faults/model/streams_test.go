package model

import (
	"fmt"
	"maps"
	"math/big"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const maxStreams, maxOpenShards = 2, 4

// stream is the model of a stream.
type stream struct {
	name        string
	id          uint64   // known once it is deleted, when its name may be ambiguous
	records     []record // in the order of their puts
	open        int32    // the number of open shards
	closed      bool     // some records are in a closed shard
	deleted     bool
	encrypted   bool
	compression string // its setting, or empty
	attached    int    // queues and channels, which prevent a deletion
	// givenUp counts the records that the operator has given up in the archive. A restored cluster does not
	// know whether it has such records, so a lag may count as many as were given up before the restore.
	givenUp, uncertain int
	consumer           string // the ARN of its fan-out consumer
	mirror
	bounds
}

func (s *stream) arn() *string { return new("arn:aws:kinesis:us-east-1:000000000000:stream/" + s.name) }

func anyStream(*stream) bool { return true }

// live returns the streams that are not deleted.
func (w *world) live() []*stream { return w.where(func(s *stream) bool { return !s.deleted }) }

func (w *world) where(fits func(*stream) bool) (found []*stream) {
	for _, name := range slices.Sorted(maps.Keys(w.streams)) {
		if s := w.streams[name]; fits(s) {
			found = append(found, s)
		}
	}
	return found
}

// streams creates, reshards, deletes and undeletes streams.
func streams(w *world) {
	ctx := w.t.Context()
	w.offer("create a stream", 20, func() bool { return len(w.streams) < maxStreams }, func() {
		s := &stream{name: w.newName("stream"), open: 1 + w.rand.Int32N(3)}
		w.note("%s with %d shards", s.name, s.open)
		proctest.CreateStream(w.t, w.api, s.name, s.open)
		s.consumer, w.streams[s.name] = proctest.RegisterConsumer(w.t, w.api, s.name, "reader"), s
		w.put(s, 12)
	})
	reshard := func(name string, weight float64, fits func(*stream) bool, run func(*modelSite, *stream)) {
		w.offerOn(name, weight, func(s *stream) bool { return s.stage != broken && fits(s) }, func(s *stream) {
			run(w.writable(s))
			w.meet("reshards", s, values(s.records)...)
		})
	}
	reshard("split a shard", 2, func(s *stream) bool { return s.open < maxOpenShards }, func(at *modelSite, s *stream) {
		shard := pick(w, at.openShards(s))
		from, _ := new(big.Int).SetString(*shard.HashKeyRange.StartingHashKey, 10)
		to, _ := new(big.Int).SetString(*shard.HashKeyRange.EndingHashKey, 10)
		proctest.Split(w.t, at.api, s.name, *shard.ShardId, to.Rsh(to.Add(from, to), 1).String())
		s.open++
	})
	reshard("merge two shards", 2, func(s *stream) bool { return s.open > 1 }, func(at *modelSite, s *stream) {
		pair := at.openShards(s)[w.rand.Int32N(s.open-1):]
		proctest.Merge(w.t, at.api, s.name, *pair[0].ShardId, *pair[1].ShardId)
		s.open--
	})
	reshard("scale a stream", 3, anyStream, w.scale)
	w.offerOn("delete a stream", 1, func(s *stream) bool { return s.attached == 0 && w.readable(s) }, w.deleteStream)
	deleted := func() []*stream { return w.where(func(s *stream) bool { return s.deleted }) }
	onDeleted := func(run func(*stream)) func() {
		return func() {
			s := pick(w, deleted())
			w.note("%s", s.name)
			run(s)
		}
	}
	w.offer("undelete a stream", 6, func() bool { return deleted() != nil }, onDeleted(w.undelete))
	w.offer("purge a stream", 1, func() bool { return deleted() != nil }, onDeleted(func(s *stream) {
		w.purge(s)
		delete(w.streams, s.name)
	}))

	w.guarantee("the cluster has exactly its streams", func() {
		var want []string
		for _, s := range w.live() {
			want = append(want, s.name)
		}
		w.await(func() error { // a deletion takes a moment
			listed, err := w.api.ListStreams(ctx, &kinesis.ListStreamsInput{})
			if err == nil && !slices.Equal(listed.StreamNames, want) {
				err = fmt.Errorf("got %v, want %v", listed.StreamNames, want)
			}
			return err
		})
		for _, s := range w.live() {
			proctest.AwaitShards(w.t, w.api, s.name, s.open)
		}
	})
}

func (w *world) deleteStream(s *stream) {
	s.id = w.describe(s).ID
	_, err := w.api.DeleteStream(w.t.Context(), &kinesis.DeleteStreamInput{StreamName: &s.name, EnforceConsumerDeletion: new(true)})
	w.must(err)
	s.deleted = true
	w.meet("deletion", s, values(s.records)...)
}

func (w *world) undelete(s *stream) {
	w.await(func() error { // a stream that was just deleted holds the name for a moment
		_, err := w.operate("stream", "undelete", "--id", fmt.Sprint(s.id))
		return err
	})
	proctest.AwaitActive(w.t, w.api, s.name)
	s.deleted = false
}

func (w *world) purge(s *stream) {
	_, err := w.operate("stream", "purge", "--yes", "--accept-loss", "uncopied", "--id", fmt.Sprint(s.id))
	w.must(err)
}

func (w *world) scale(at *modelSite, s *stream) {
	s.open = pick(w, [][]int32{1: {2}, 2: {1, 3, 3, 4}, 3: {2, 4}, 4: {2, 3}}[s.open])
	w.note("to %d shards", s.open)
	_, err := at.api.UpdateShardCount(w.t.Context(), &kinesis.UpdateShardCountInput{StreamName: &s.name, TargetShardCount: &s.open, ScalingType: types.ScalingTypeUniformScaling})
	w.must(err)
	proctest.AwaitShards(w.t, at.api, s.name, s.open)
	if spread := history.Spread(at.openShards(s)); spread.Cmp(big.NewInt(1)) > 0 {
		w.failf("after a scaling, the sizes of the open shards differ by %v keys", spread)
	}
}

func isOpen(shard types.Shard) bool { return shard.SequenceNumberRange.EndingSequenceNumber == nil }

// openShards returns the open shards in the order of their hash keys.
func (s *modelSite) openShards(of *stream) []types.Shard {
	open := slices.DeleteFunc(proctest.Shards(s.w.t, s.api, of.name), func(shard types.Shard) bool { return !isOpen(shard) })
	slices.SortFunc(open, func(a, b types.Shard) int {
		return history.Compare(*a.HashKeyRange.StartingHashKey, *b.HashKeyRange.StartingHashKey)
	})
	return open
}

// inClosedShards returns the records of a stream's closed shards.
func (w *world) inClosedShards(s *stream) []record {
	open := w.openShards(s)
	return s.filter(func(r record) bool {
		return r.ShardID != "" && !slices.ContainsFunc(open, func(shard types.Shard) bool { return *shard.ShardId == r.ShardID })
	})
}
