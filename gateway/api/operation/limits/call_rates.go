package limits

import (
	"cmp"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/internal/throttle"
)

// With Config.AccountLimits, the gateway enforces AWS's call rates. Each
// gateway counts separately, so n gateways allow n times the rate. Operations
// on records have per-shard limits instead, which the shard's leader enforces.

// callRate limits the calls of one operation. It allows a burst of one second's
// calls.
type callRate struct {
	perSecond int64
	perStream bool // count per stream instead of per account
}

// callRates lists the operations whose rate is not the usual one.
var callRates = map[kinesis.Op]callRate{
	kinesis.DeregisterStreamConsumer: {perSecond: 5, perStream: true},
	kinesis.DescribeLimits:           {perSecond: 1},
	kinesis.DescribeQueue:            {perSecond: 20},
	kinesis.DescribeStream:           {perSecond: 10},
	kinesis.DescribeStreamConsumer:   {perSecond: 20, perStream: true},
	kinesis.DescribeStreamSummary:    {perSecond: 20},
	kinesis.ListShards:               {perSecond: 1000, perStream: true},
	kinesis.ListStreamConsumers:      {perSecond: 5, perStream: true},
	kinesis.RegisterStreamConsumer:   {perSecond: 5, perStream: true},
	kinesis.UpdateShardCount:         {perSecond: 10},
}

// rateOf returns an operation's rate. Most operations have 5 calls per second, which also stands for the rates that AWS
// does not publish.
func rateOf(op kinesis.Op) (_ callRate, limited bool) {
	switch op {
	case kinesis.PutRecord, kinesis.PutRecords, kinesis.GetRecords, kinesis.GetShardIterator, kinesis.SubscribeToShard:
		return callRate{}, false
	case kinesis.StartStreamEncryption, kinesis.StopStreamEncryption: // they have a daily limit instead
		return callRate{}, false
	}
	return cmp.Or(callRates[op], callRate{perSecond: 5}), !op.IsDelivery()
}

type callKey struct {
	op     kinesis.Op
	stream string // "" for per-account rates
}

// CallRates counts the calls of the account at this gateway.
type CallRates struct {
	now     func() time.Time
	start   time.Time
	buckets throttle.Buckets[callKey]
}

// NewCallRates returns counters that start now.
func NewCallRates(now func() time.Time) *CallRates { return &CallRates{now: now, start: now()} }

// Pass counts a call, and reports whether it is within its rate.
func (s *CallRates) Pass(op kinesis.Op, stream string) bool {
	r, limited := rateOf(op)
	if !limited {
		return true
	}
	key := callKey{op: op}
	if r.perStream {
		key.stream = stream
	}
	return s.buckets.Take(key, throttle.Rate{PerSecond: r.perSecond, Burst: r.perSecond}, s.now().Sub(s.start))
}
