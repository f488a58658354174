package e2e

import (
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/proctest"
)

// checkpoints has each form of a client's position after the newest record of shard 0 of the stream orders.
type checkpoints struct {
	record, continuation string
	iterator             *string
}

func (s *mirrorSite) iteratorAt(kind types.ShardIteratorType, number *string) (*string, error) {
	out, err := s.k.GetShardIterator(s.t.Context(), &kinesis.GetShardIteratorInput{
		StreamName: new("orders"), ShardId: new(shard0), ShardIteratorType: kind, StartingSequenceNumber: number,
	})
	if err != nil {
		return nil, err
	}
	return out.ShardIterator, nil
}

// firstEvent subscribes with a new consumer, because one consumer may not subscribe again at once.
func (s *mirrorSite) firstEvent(at types.StartingPosition) (types.SubscribeToShardEvent, error) {
	arn := proctest.RegisterConsumer(s.t, s.k, "orders", fmt.Sprint("c", time.Now().UnixNano()))
	out, err := s.k.SubscribeToShard(s.t.Context(), &kinesis.SubscribeToShardInput{ConsumerARN: &arn, ShardId: new(shard0), StartingPosition: &at})
	if err != nil {
		return types.SubscribeToShardEvent{}, err
	}
	defer out.GetStream().Close()
	for event := range out.GetStream().Events() {
		return event.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value, nil
	}
	return types.SubscribeToShardEvent{}, fmt.Errorf("no event: %v", out.GetStream().Err())
}

// putAndCheckpoint puts from several clients at once, so that the gateway can merge their batches.
func (s *mirrorSite) putAndCheckpoint(tag string) (c checkpoints) {
	var puts sync.WaitGroup
	var numbers [5]string
	for i := range numbers {
		puts.Go(func() { numbers[i] = *s.put("orders", tag, 1)[0].SequenceNumber })
	}
	puts.Wait()
	for _, number := range numbers {
		c.record = max(c.record, number)
	}
	event, err := s.firstEvent(types.StartingPosition{Type: types.ShardIteratorTypeAtSequenceNumber, SequenceNumber: &c.record})
	must(s.t, err)
	c.continuation = *event.ContinuationSequenceNumber
	c.iterator, err = s.iteratorAt(types.ShardIteratorTypeLatest, nil)
	must(s.t, err)
	return c
}

// expectCheckpoints requires that the gateway refuses all forms of a position, or none.
func (s *mirrorSite) expectCheckpoints(c checkpoints, wantRefused bool) {
	s.t.Helper()
	expect := func(call string, err error) {
		s.t.Helper()
		if wantRefused && !isRefused(err) || !wantRefused && err != nil {
			s.t.Errorf("%s: %v", call, err)
		}
	}
	for form, number := range map[string]string{"a record's number": c.record, "a continuation number": c.continuation} {
		for _, kind := range []types.ShardIteratorType{types.ShardIteratorTypeAtSequenceNumber, types.ShardIteratorTypeAfterSequenceNumber} {
			_, err := s.iteratorAt(kind, &number)
			expect(fmt.Sprint("GetShardIterator ", kind, " with ", form), err)
		}
		_, err := s.firstEvent(types.StartingPosition{Type: types.ShardIteratorTypeAtSequenceNumber, SequenceNumber: &number})
		expect("SubscribeToShard with "+form, err)
	}
	_, err := s.k.GetRecords(s.t.Context(), &kinesis.GetRecordsInput{ShardIterator: c.iterator})
	expect("GetRecords", err)
}

func TestOnlyLostCheckpointsAreRefusedAfterADiskRollback(t *testing.T) {
	t.Parallel()
	s := startSite(t, "--stream", "orders:1")
	nextSecond() // a continuation number from the second of its shard's creation has no time
	kept := s.putAndCheckpoint("kept")
	snapshot := s.Dir + "-snapshot"
	s.Stop(t, syscall.SIGTERM)
	must(t, datadir.Copy(s.Dir, snapshot))
	s.StartAndWait(t)
	lost := s.putAndCheckpoint("lost")
	s.Kill(t)
	must(t, datadir.Replace(s.Dir, snapshot))
	s.StartAndWait(t)
	s.expectCheckpoints(lost, true) // they are beyond the shard's end

	for range 3 { // an iterator and a continuation number tell their age only within two seconds
		nextSecond()
	}
	s.put("orders", "new", 2)
	fewer := s.putAndCheckpoint("new")
	s.expectCheckpoints(lost, true)
	s.expectCheckpoints(kept, false)
	s.fails("search orders --sequence "+lost.record, "was lost")

	proctest.Split(t, s.k, "orders", shard0, middleHash)
	s.expectCheckpoints(lost, true)
	s.expectCheckpoints(fewer, false)
}

func TestCheckpointsOutliveTheirRecords(t *testing.T) {
	t.Parallel()
	s := startSite(t, "--stream", "orders:1")
	nextSecond()
	trimmed := s.putAndCheckpoint("trimmed")
	cutoff := nextSecond()
	saved := s.putAndCheckpoint("saved")
	s.trim("orders", cutoff)
	s.expectTags("orders", "saved:5")
	s.expectCheckpoints(trimmed, false)

	location := s.backUp()
	unsaved := s.putAndCheckpoint("unsaved")
	s.restore(location)
	s.put("orders", "new", 10)
	for _, c := range []checkpoints{trimmed, saved, unsaved} { // a restore closes the shard, so nobody skips a new record
		var err error
		c.iterator, err = s.iteratorAt(types.ShardIteratorTypeAfterSequenceNumber, &c.record) // the cluster has a new key for iterators
		must(t, err)
		s.expectCheckpoints(c, false)
	}
}

func TestCheckpointsSurviveAFailover(t *testing.T) {
	t.Parallel()
	s := newMirrorSite(t, cluster.Names(3)...)
	s.Flags = []string{"--transition-delay", "0s", "--request-timeout", "60s"}
	s.StartAll()
	proctest.CreateStream(t, s.k, "orders", 1)
	nextSecond()
	before := s.putAndCheckpoint("before")
	shards, err := s.Shards(t.Context(), "orders")
	must(t, err)
	s.Named(shards[0].Leader).Kill(t)
	s.expectCheckpoints(before, false)
	s.put("orders", "after", 5)
	s.expectCheckpoints(before, false)
}

func TestCheckpointsSurviveAPromotion(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders:1")
	m := startMirrorSite(t, source.Endpoint())
	nextSecond()
	copied := source.putAndCheckpoint("copied")
	m.mirror("orders")
	m.awaitRecords("orders", 5)
	m.promote("orders", "--force --accept-loss unfenced")
	uncopied := source.putAndCheckpoint("uncopied")
	own := m.putAndCheckpoint("own")
	for _, c := range []checkpoints{copied, uncopied, own} {
		c.iterator = own.iterator // an iterator is valid only in its own cluster
		m.expectCheckpoints(c, false)
	}
}

func TestDeletedTimeRangeIsReported(t *testing.T) {
	t.Parallel()
	s := startSite(t, "--stream", "orders:1", "--stream", "intact:1")
	start := time.Now().UnixMilli()
	s.put("orders", "morning", 3)
	noon := nextSecond()
	s.put("orders", "evening", 3)
	s.put("intact", "evening", 3)
	s.trim("orders", noon)
	s.trim("intact", noon)
	s.expectTags("orders", "evening:3")

	for _, command := range []string{"tail --no-follow", "search"} {
		read := func(name string, fromMs int64) string { return fmt.Sprint(command, " ", name, " --from ", fromMs) }
		s.fails(read("orders", start), "has deleted the records before")
		s.fails(fmt.Sprint(read("orders", start), " --until ", noon.UnixMilli()-1), "has deleted the records before")
		s.run(read("orders", noon.UnixMilli()))
		s.run(read("intact", start-3600_000))
		s.run(fmt.Sprint(read("orders", start-7200_000), " --until ", start-3600_000))
	}
	s.run(fmt.Sprint("tail orders --no-follow --last 3 --from ", start))
	s.fails(fmt.Sprint("tail orders --no-follow --last 4 --from ", start), "use --from trim-horizon")

	c, field := newCaller(t, s.Endpoint()), fmt.Sprint(`"deletedBeforeMs":`, noon.UnixMilli())
	for _, route := range []string{"tail", "search"} {
		must(t, lacks(c.call("POST streams/orders/"+route, fmt.Sprintf(`{"fromMs":%d}`, start)), field))
		must(t, lacks(c.call("POST streams/intact/"+route, fmt.Sprintf(`{"fromMs":%d}`, start)), "200 ", "!deletedBeforeMs"))
	}
}
