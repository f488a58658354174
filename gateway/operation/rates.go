package operation

import (
	"reflect"
	"strings"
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

// calls counts the calls of the account at this gateway.
type calls struct {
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

func newCalls(now func() time.Time) *calls { return &calls{now: now, start: now()} }

// pass counts a call, and reports whether it is within its rate.
func (s *calls) pass(op kinesis.Op, stream string) bool {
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

// countCall refuses a call that exceeds its rate. If the call names a stream,
// the error names that stream too, even for a per-account rate.
func (c *Call) countCall(in any) *kinesis.Error {
	if c.calls == nil {
		return nil
	}
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	name := namedStream(in)
	if list, ok := in.(*kinesis.ListShardsInput); ok && list.NextToken != nil {
		var t streamToken
		if c.OpenToken(m, TokenShards, *list.NextToken, &t) == nil {
			name = t.Name
		}
	}
	switch account := m.Cluster.AccountId; {
	case c.calls.pass(c.Op, name):
		return nil
	case name == "":
		return kinesis.AccountRateExceeded(account)
	default:
		return kinesis.StreamRateExceeded(name, account)
	}
}

// namedStream returns the stream name in an input's StreamName or in one of its
// ARNs, or "" if there is none.
func namedStream(in any) string {
	v := reflect.ValueOf(in).Elem()
	for _, member := range []string{"StreamName", "StreamARN", "ResourceARN", "ConsumerARN"} {
		field := v.FieldByName(member)
		if !field.IsValid() {
			continue
		}
		text, ok := field.Interface().(*string)
		if !ok || text == nil {
			continue
		}
		if member == "StreamName" {
			return *text
		}
		if a, ok := ParseARN(*text); ok {
			name, _, _ := strings.Cut(a.Name, "/")
			return name
		}
	}
	return ""
}
