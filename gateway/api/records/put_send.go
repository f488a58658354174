package records

import (
	"cmp"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/metrics"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has a put's retry loop. Once place has prepared the records, a round checks closed shards for them (askParents),
// groups the unfinished records by shard (route), builds and sends the batches, and applies the outcomes (settle). A step
// that needs a retry returns the reason as an error kind, in the variable again. The put then continues in one of these ways:
//   - It is overtaken: another attempt of the SDK's call, or a copy of this request, has taken over (dedup_query.go).
//     No further round begins, and the whole request fails with an error that SDKs retry.
//   - It waits, because again is not 0, and then starts a round with the newest cached metadata. If its time has run out,
//     or the stream is deleted or fenced, giveUp fails the unfinished records instead.
//   - It sends a part at once. A part is the leading records of a throttled batch that fit the shard's limits. The leader
//     has only counted them, so they need a batch of their own. The batch's other records have failed.
//   - It ends, because each record is stored or has failed.
//
// A retry is safe even if the failed call has stored its batch. All rounds send the same request id and the same positions of
// the records in the request, so the shard's leader recognises the repeat and returns the stored offsets (I22). A put retries
// until the request times out, but waits for an offline shard only for leaders.Client.OfflineWait.

// store sends the records to their shards' leaders and fills p.results. It
// retries until every record is stored or has failed, or until the request
// times out. If a record's data does not decode, store returns false before it
// calls any broker.
func store(c *operation.Call, p *put, m *metadata.View, v *metadata.Stream, account string) bool {
	defer p.count(c, v)
	p.request, p.pause = c.BatchID(), c.Pause
	p.takeFaults(c, v)
	p.placed, p.dedupQuery.needed = false, p.attempt > 1 && needsDedupQuery(c, v)
	// Normally build finds invalid data before anything is sent. After an SDK's
	// retry, a reshard or an injected fault, the first build may skip records, so
	// check all data now.
	maySkip := p.attempt > 1 || !v.Settled(forgotten(c)) || p.faults.active != nil
	if maySkip && !p.decodes() {
		return false
	}
	backoff := c.Leaders.Backoff(v.Id)
	for {
		// settle increases p.parts if a leader admits only a part of a batch. A value above parts means that this round did so.
		parts, again := p.parts, p.place(c, m, v, account)
		if again == 0 && !p.overtaken {
			var decoded bool
			again, decoded = sendOnce(c, p, m, v, account)
			if !decoded {
				return false
			}
		}
		if p.overtaken {
			return true
		}
		if again == 0 {
			if p.parts > parts {
				continue // send the admitted records at once
			}
			return true
		}
		waited := backoff.Wait(c.Context(), m, again)
		m = c.Metacache.Load()
		next := m.Stream(v.Id)
		gone := !v.IsSame(next)
		if !waited || gone || next.FencedMs != 0 { // the SDK's retry gets the error for a fenced stream
			if gone {
				again, c.Missing = stream.NotFound, v
			}
			p.giveUp(v, account, again)
			return true
		}
		p.resumeRefused(v, next)
		v = next
	}
}

// sendOnce sends the unfinished records in one round. It returns the reason to wait for another round, or 0.
func sendOnce(c *operation.Call, p *put, m *metadata.View, v *metadata.Stream, account string) (again stream.Kind, decoded bool) {
	again = askParents(c, p, m, v)
	if p.faults.active != nil {
		p.injectFaults(c, v, account)
	}
	waiting, missing := p.route(v)
	if !p.build(v) {
		return 0, false
	}
	p.rounds++
	p.codec = metadata.CodecOf(v.Stream, c.Config.Compression, p.key != nil)
	if p.mayShareRound(m) {
		joinedAt := time.Now()
		r := p.shared.gatherers.of(v).share(p, v, c.Clock.NowMs(), func(puts []*put) bool { return send(c, m, v, puts) })
		countSharing(c, len(r.puts), r.startedAt.Sub(joinedAt))
	} else {
		send(c, m, v, []*put{p})
	}
	again = longer(again, p.settle(c, v, account))
	if waiting > 0 {
		again = longer(again, stream.Unavailable)
	}
	if missing > 0 {
		again = longer(again, stream.Offline)
	}
	return again, true
}

// resumeRefused makes failed records unfinished again if a reshard has closed their shard between two versions of the stream,
// old and now. These records go to the child shards together with the records that still wait. They are in doubt, because the
// closed shard may have stored them despite the failure.
//
// So each attempt of an SDK offers a child the same records: all that no parent has stored. The child's leader needs that to
// recognise a retry. Suppose that the parent throttles record 1, and the child then stores only records 0 and 2. If the SDK
// retries, the child gets 0, 1 and 2. Its leader can't acknowledge them as the stored batch, which lacks record 1 (I19), so it
// would store 0 and 2 twice.
func (p *put) resumeRefused(old, now *metadata.Stream) {
	for i := range p.records {
		if p.results[i].ErrorCode == "" {
			continue
		}
		r := &p.records[i]
		number := old.Route(r.hash).Shard.Number
		if now.Shard(number).GetState() == pb.ShardState_SHARD_STATE_CLOSED {
			r.done, r.group, p.results[i] = false, -1, kinesis.PutResult{}
			r.perhapsIn, p.doubt = int64(number)+1, true // perhapsIn is the shard's number + 1, because 0 means none
			p.failed--
		}
	}
}

// longer chooses between two reasons for a retry, where 0 means none. It returns the one for which a request keeps retrying
// longer. Offline loses against any other reason, because Backoff.Wait gives up early on it, and that would also fail the records
// of shards that can still recover. All other reasons last until the request times out, so longer returns a.
func longer(a, b stream.Kind) stream.Kind {
	if a == 0 || (a == stream.Offline && b != 0) {
		return b
	}
	return a
}

// maxParts limits how often a put resends the admitted part of a batch. Other
// puts may use the shard's capacity in between.
const maxParts = 3

// settle writes the results of the groups that are stored or have failed
// permanently. It returns the reason to wait and retry the other groups, or 0
// if none must wait. A record counts as stored only if the leader confirmed its
// batch (I19).
//
// The leader may admit the leading records of a throttled group. settle leaves
// those records for the next round and fails the rest. A record that its shard may
// have stored gets that shard's number + 1 in perhapsIn, where 0 means no shard.
func (p *put) settle(c *operation.Call, v *metadata.Stream, account string) (again stream.Kind) {
	parts, counts := p.parts, c.Metrics.OfStream(v.Name)
	for i := range p.groups {
		g := &p.groups[i]
		if g.kind == stream.NotFound && !v.IsSame(c.Missing) {
			if c.IsDeleted(v) {
				c.Missing = v
			} else {
				g.kind = stream.Stale // the leader's or the gateway's metadata lags
			}
		}
		if leaders.MayRetry(g.kind) {
			again = longer(again, g.kind)
		} else if g.kind != 0 {
			logFailure(c, g.kind, g.detail, v.Name, g.shard.Number)
		}
	}
	for i := range p.records {
		r := &p.records[i]
		if r.done || r.group < 0 {
			continue
		}
		g := &p.groups[r.group]
		switch {
		case g.kind == 0:
			p.succeed(counts, i, stream.RecordSequence(g.number, g.created, g.base, g.second))
			g.base++
		case g.kind == stream.Throttled && g.admitted > 0 && parts < maxParts:
			g.admitted--
			r.part = true
			p.parts = parts + 1
			// The record is in doubt, because a leader can also throttle a retry whose records an earlier attempt has stored.
			r.perhapsIn, p.doubt = int64(g.shard.Number)+1, true
		case !leaders.MayRetry(g.kind):
			if g.kind == stream.Throttled {
				counts.Shard(g.shard.Number).WriteExceeded()
			}
			p.fail(i, g.kind, operation.Subject{Name: v.Name, Account: account, Shard: stream.ShardName(g.shard.Number)})
		default:
			r.sent = r.sent || g.sent
			if g.doubt {
				r.perhapsIn = int64(g.shard.Number) + 1
				p.doubt = true
			}
		}
	}
	return again
}

func (p *put) succeed(m *metrics.Stream, i int, at stream.SequenceNumber) {
	r := &p.records[i]
	p.results[i] = kinesis.PutResult{Sequence: at}
	r.done = true
	size := r.size()
	p.stored++
	p.storedBytes += size
	m.Shard(at.Shard).CountWrite(size)
}

// giveUp fails the unfinished records. Their messages have the cause after AWS's text.
func (p *put) giveUp(v *metadata.Stream, account string, why stream.Kind) {
	for i := range p.records {
		r := &p.records[i]
		if r.done {
			continue
		}
		s := operation.Subject{Name: v.Name, Account: account}
		kind := why
		if r.group >= 0 {
			g := &p.groups[r.group]
			s.Shard = stream.ShardName(g.shard.Number)
			if why != stream.NotFound && g.kind != 0 {
				kind = g.kind
			}
		}
		// fail sets p.failure to this record's error, which is also the response to a PutRecord. The next lines refine its text,
		// and append it to the record's result, which is what PutRecords returns.
		p.fail(i, kind, s)
		if kind == stream.Offline && r.group >= 0 {
			if shard := p.groups[r.group].shard; metadata.IsOffline(shard) {
				p.failure.Message = leaders.WhyOffline(shard)
			}
		}
		if leaders.MayRetry(kind) {
			p.results[i].ErrorMessage += " " + cmp.Or(p.failure.Message, "Too few of the shard's brokers have confirmed the record in time."+leaders.SeeStatus)
		}
	}
}

func (p *put) fail(i int, kind stream.Kind, s operation.Subject) {
	p.records[i].done = true
	p.failed++
	p.failure = operation.ResponseKind(kind, s)
	p.results[i] = kinesis.PutResult{ErrorCode: kinesis.CodeInternalFailure, ErrorMessage: kinesis.RecordFailureMessage}
	switch kind {
	case stream.Throttled:
		p.results[i].ErrorCode, p.results[i].ErrorMessage = p.failure.Code, p.failure.Message
	case stream.DiskFull:
		p.results[i].ErrorMessage = operation.DiskFullMessage
	}
}

// logFailure logs a failed batch, unless the kind is expected in normal
// operation.
func logFailure(c *operation.Call, kind stream.Kind, detail, name string, shard uint32) {
	switch kind {
	case stream.Throttled, stream.DiskFull, stream.NotFound, stream.Timeout:
		return
	}
	c.Log.Error("put failed", "request", c.RequestID(), "stream", name, "shard", shard, "kind", kind, "detail", detail)
}
