package limits

import (
	"sync"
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

func (r callRate) rate() throttle.Rate {
	return throttle.Rate{PerSecond: r.perSecond, Burst: r.perSecond}
}

// callRates lists the rate-limited operations. AWS publishes no rates for the
// second group, so these get the rate of similar operations.
// StartStreamEncryption and StopStreamEncryption have a daily limit instead.
var callRates = map[kinesis.Op]callRate{
	kinesis.AddTagsToStream:               {perSecond: 5},
	kinesis.CreateChannel:                 {perSecond: 5},
	kinesis.CreateQueue:                   {perSecond: 5},
	kinesis.CreateStream:                  {perSecond: 5},
	kinesis.DecreaseStreamRetentionPeriod: {perSecond: 5},
	kinesis.DeleteChannel:                 {perSecond: 5},
	kinesis.DeleteQueue:                   {perSecond: 5},
	kinesis.DeleteStream:                  {perSecond: 5},
	kinesis.DeregisterStreamConsumer:      {perSecond: 5, perStream: true},
	kinesis.DescribeAccountSettings:       {perSecond: 5},
	kinesis.DescribeChannel:               {perSecond: 5},
	kinesis.DescribeLimits:                {perSecond: 1},
	kinesis.DescribeQueue:                 {perSecond: 20},
	kinesis.DescribeStream:                {perSecond: 10},
	kinesis.DescribeStreamConsumer:        {perSecond: 20, perStream: true},
	kinesis.DescribeStreamSummary:         {perSecond: 20},
	kinesis.DisableEnhancedMonitoring:     {perSecond: 5},
	kinesis.EnableEnhancedMonitoring:      {perSecond: 5},
	kinesis.IncreaseStreamRetentionPeriod: {perSecond: 5},
	kinesis.ListChannels:                  {perSecond: 5},
	kinesis.ListQueues:                    {perSecond: 5},
	kinesis.ListShards:                    {perSecond: 1000, perStream: true},
	kinesis.ListStreamConsumers:           {perSecond: 5, perStream: true},
	kinesis.ListStreams:                   {perSecond: 5},
	kinesis.ListTagsForStream:             {perSecond: 5},
	kinesis.MergeShards:                   {perSecond: 5},
	kinesis.RegisterStreamConsumer:        {perSecond: 5, perStream: true},
	kinesis.RemoveTagsFromStream:          {perSecond: 5},
	kinesis.SplitShard:                    {perSecond: 5},
	kinesis.UpdateAccountSettings:         {perSecond: 5},
	kinesis.UpdateChannel:                 {perSecond: 5},
	kinesis.UpdateQueue:                   {perSecond: 5},
	kinesis.UpdateShardCount:              {perSecond: 10},
	kinesis.UpdateStreamWarmThroughput:    {perSecond: 5},

	kinesis.DeleteResourcePolicy: {perSecond: 5},
	kinesis.GetResourcePolicy:    {perSecond: 5},
	kinesis.ListTagsForResource:  {perSecond: 5},
	kinesis.PutResourcePolicy:    {perSecond: 5},
	kinesis.TagResource:          {perSecond: 5},
	kinesis.UntagResource:        {perSecond: 5},
	kinesis.UpdateMaxRecordSize:  {perSecond: 5},
	kinesis.UpdateStreamMode:     {perSecond: 5},

	kinesis.UpdateStreamRecordDistributionStrategy: {perSecond: 5},
}

type callKey struct {
	op     kinesis.Op
	stream string // "" for per-account rates
}

// CallRates counts the calls of the account at this gateway.
type CallRates struct {
	now   func() time.Time
	start time.Time

	mu     sync.Mutex
	counts throttle.Table[callKey, callCount, *callCount] // guarded by mu
}

type callCount struct {
	rate   throttle.Rate
	bucket throttle.Bucket
}

// Idle reports whether the bucket is full, so that the table can drop the
// counter.
func (c *callCount) Idle(now time.Duration) bool { return c.bucket.Full(c.rate, now) }

// NewCallRates returns counters that start now.
func NewCallRates(now func() time.Time) *CallRates { return &CallRates{now: now, start: now()} }

// Pass counts a call, and reports whether it is within its rate.
func (s *CallRates) Pass(op kinesis.Op, stream string) bool {
	r, limited := callRates[op]
	if !limited {
		return true
	}
	key := callKey{op: op}
	if r.perStream {
		key.stream = stream
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now().Sub(s.start)
	count := s.counts.At(key, now)
	count.rate = r.rate()
	return count.bucket.Take(count.rate, now, 1)
}
