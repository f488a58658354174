package lag

import (
	"context"
	"strings"
	"sync"
	"time"

	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file measures queues, and collects the facts from which judge.go derives their troubles. A queue keeps its state in
// an internal stream, its ledger. The ledger's leader reports the queue's backlog, so the shard leaders are not asked.

const queuesPerCall = 200

type queue struct {
	*Consumer
	ledger uint64 // the stream id of the ledger
}

func locateQueues(ctx context.Context, c Cluster, all []delivery) (_ []*Consumer, observe func()) {
	byNode := make(map[string][]queue)
	for _, d := range all {
		for _, id := range d.stream.Ledgers {
			if ledger := c.Meta.Stream(id); ledger != nil && metadata.QueueID(ledger.Stream) == d.ID {
				node := metadata.LeaderNode(ledger.Shard(0))
				byNode[node] = append(byNode[node], queue{d.Consumer, id})
			}
		}
	}
	return nil, func() { c.measureQueues(ctx, byNode) }
}

func queueProgress(ctx context.Context, c Cluster, _ *metadata.Stream, id string) (map[uint32]uint64, *OutOfOrder) {
	ledger := c.Meta.StreamByName(metadata.LedgerName(id))
	request := &pb.BacklogRequest{Ledger: ledger.Id, Positions: true}
	response, _ := call(ctx, c, metadata.LeaderNode(ledger.Shard(0)), pb.DataClient.Backlog, request) // after an error, all are unknown
	return response.GetPositions(), OutOfOrderOf(response.GetOutOfOrder())
}

// measureQueues sets the shards of queues. It does not call a node again after a failure.
func (c Cluster) measureQueues(ctx context.Context, byNode map[string][]queue) {
	var asking sync.WaitGroup
	for node, queues := range byNode {
		asking.Go(func() {
			for len(queues) > 0 {
				request := &pb.BacklogRequest{Ledger: queues[0].ledger}
				for _, q := range queues[1:min(len(queues), queuesPerCall)] {
					request.More = append(request.More, q.ledger)
				}
				r, err := call(ctx, c, node, pb.DataClient.Backlog, request)
				if err != nil {
					for _, q := range queues {
						q.Problem = err.Error()
					}
					return
				}
				for _, answer := range append([]*pb.BacklogResponse{r}, r.More[:min(len(r.More), len(request.More))]...) {
					queues[0].setBacklog(answer)
					queues = queues[1:]
				}
			}
		})
	}
	asking.Wait()
}

// QueueTroubles returns the troubles of a stream's queue, for a caller that has its backlog. It does not use c.Data.
func (c Cluster) QueueTroubles(ctx context.Context, s *metadata.Stream, name string, b *pb.Backlog) []Trouble {
	n := &Consumer{Name: name, Kind: Queue, Standby: b.GetStandby()}
	if s != nil {
		n.Stream = s.Name
		n.facts.fenced = metadata.ConsumersStopped(s.Stream) && !n.Standby
	}
	queue{Consumer: n}.setBacklog(&pb.BacklogResponse{Backlog: b})
	n.sum()
	c.adoptExported(ctx, []*Consumer{n})
	n.judge(c.Meta)
	return n.Troubles
}

func (q queue) setBacklog(r *pb.BacklogResponse) {
	total := r.Backlog.GetTotal()
	q.Problem = r.Detail
	if total.GetIncomplete() {
		q.Problem = "some shards are unreadable"
	}
	q.DeadLetters = total.GetDeadVisible() + total.GetDeadInFlight()
	q.Shards = QueueShards(r.Backlog)
	if !r.Backlog.GetStandby() {
		q.observeWorkers(r.Backlog)
		q.observeLosses(r.Backlog.GetLosses())
		q.facts.obstacle = queueObstacle(r.Backlog)
	}
}

// observeWorkers sets the facts about workers that don't call, or that receive records without acknowledging any.
func (q queue) observeWorkers(b *pb.Backlog) {
	f, total, activity := &q.facts, b.GetTotal(), b.GetActivity()
	f.nowMs = activity.GetNowMs()
	// waitedSince returns how long a record has waited after a time, or 0 if there is no such time.
	waitedSince := func(ms int64) time.Duration {
		if ms == 0 {
			return 0
		}
		return milliseconds(min(f.nowMs-ms, total.GetOldestAgeMs()))
	}
	if total.GetInFlight() == 0 { // otherwise a worker may be busy with a long job
		f.ownerless, f.claimTime = waitedSince(activity.GetCalledMs()), workerPause
		f.noOwner = advise("start a worker before the records expire, or delete the queue; if a worker runs, see its errors",
			"has %s, and no worker since %s", words.Plural(total.GetVisible(), "waiting record"), words.Time(activity.GetCalledMs()))
	}
	if waitedSince(activity.GetFailingMs()) > workerPause {
		do := "see the workers' logs, and check that the work ends within the visibility timeout; " +
			"'shardstream queue describe " + q.Name + "' names the oldest records"
		f.failures = []failure{{wording: advise(do, "repeats deliveries, and has had no acknowledgement since %s", words.Time(activity.FailingMs))}}
	}
}

func (q queue) observeLosses(lost *pb.QueueLosses) {
	q.facts.lost = loss{
		atMs: lost.GetExpiredMs(), amount: words.Plural(lost.GetExpired(), "record"),
		when: "without an acknowledgement", catchUp: "add workers and restore dead letters sooner",
	}
	do := "see 'shardstream queue dead-letters " + q.Name + "' and fix the cause, " +
		"then run 'shardstream queue restore " + q.Name + " --all' before they expire"
	q.facts.discarded = event{lasts: q.DeadLetters > 0, wording: advise(do, "has %s", words.Plural(q.DeadLetters, "dead letter"))}
}

// queueObstacle returns why a queue can't hand out its records, or the zero value.
func queueObstacle(b *pb.Backlog) wording {
	incomplete, blocked := b.GetTotal().GetIncomplete(), b.GetActivity().GetBlockedShards()
	switch {
	case b.GetHeldBack():
		return advise("acknowledge the received records, and restore or acknowledge the dead letters",
			"holds back new records, because too many are unacknowledged or dead letters")
	case incomplete && len(b.UnreachableLeaders) > 0:
		return advise("check the network and the firewall between the brokers",
			"can't read some shards, because its leader can't reach broker %s", strings.Join(b.UnreachableLeaders, " or "))
	case incomplete:
		return offlineShards
	case blocked > 0:
		return advise("see the workers' errors, and check that the gateways reach the brokers and can use the stream's key",
			"has records in %s that the gateways can't deliver", words.Plural(int(blocked), "shard"))
	}
	return wording{}
}

// QueueShards returns the shards of a queue's backlog, which may be nil.
func QueueShards(b *pb.Backlog) (rows []Shard) {
	for _, shard := range b.GetShards() {
		row := Shard{Number: shard.Shard, State: Started, OldestSequence: shard.OldestSequence}
		row.next, row.oldestDead = shard.GetOldestOffset(), shard.OldestDeadOffset
		if f := shard.Figures; !f.GetIncomplete() {
			row.Lag = &Lag{Records: f.GetVisible() + f.GetInFlight(), Seconds: float64(f.GetOldestAgeMs()) / 1000}
		}
		rows = append(rows, row)
	}
	return rows
}
