package streams

import (
	"slices"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/kinesis/token"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: DescribeStream returns a stream in any state, with up to 100
// shards sorted by id. The list starts after ExclusiveStartShardId, which need
// not exist. A CREATING stream has no shards. DescribeStreamSummary returns the
// number of open shards instead of the list. Neither returns a StreamId,
// because SDKs would derive another endpoint from it.

// maxDescribed limits the shards in one answer, even if Limit is higher.
const maxDescribed = 100

func describeStream(c *operation.Call, in *kinesis.DescribeStreamInput) (*kinesis.DescribeStreamOutput, *kinesis.Error) {
	after, failure := exclusiveStart(c, in.ExclusiveStartShardId, in.StreamName, in.StreamARN)
	if failure != nil {
		return nil, failure
	}
	m, v, failure := c.Locate(in.StreamName, in.StreamARN)
	if failure != nil {
		return nil, failure
	}
	limit := operation.PageSize(in.Limit, maxDescribed)
	shards := make([]kinesis.Shard, 0, min(limit, len(v.Shards)))
	more := false
	for _, s := range v.Shards {
		if int64(s.Number) <= after || !metadata.IsReadable(m.Cluster, v.Stream, s) {
			continue
		}
		if len(shards) == limit {
			more = true
			break
		}
		shards = append(shards, shardShape(s))
	}
	return &kinesis.DescribeStreamOutput{StreamDescription: &kinesis.StreamDescription{
		StreamName: v.Name, StreamARN: v.ARN(c.Region(), m.Cluster.AccountId), StreamStatus: operation.StatusName(v.Status),
		StreamModeDetails: operation.ModeDetails(v.Mode), Shards: shards, HasMoreShards: more,
		RetentionPeriodHours: int32(v.RetentionHours), StreamCreationTimestamp: kinesis.Timestamp(v.CreatedMs),
		EnhancedMonitoring: monitoring(v), EncryptionType: new(encryptionType(v)), KeyId: encryptionKey(v),
	}}, nil
}

func describeStreamSummary(c *operation.Call, in *kinesis.DescribeStreamSummaryInput) (*kinesis.DescribeStreamSummaryOutput, *kinesis.Error) {
	m, v, failure := c.Locate(in.StreamName, in.StreamARN)
	if failure != nil {
		return nil, failure
	}
	if failure := c.RefuseOwnMirror(v); failure != nil {
		return nil, failure
	}
	out := &kinesis.DescribeStreamSummaryOutput{StreamDescriptionSummary: &kinesis.StreamDescriptionSummary{
		StreamName: v.Name, StreamARN: v.ARN(c.Region(), m.Cluster.AccountId), StreamStatus: operation.StatusName(v.Status),
		StreamModeDetails: operation.ModeDetails(v.Mode), RetentionPeriodHours: int32(v.RetentionHours),
		StreamCreationTimestamp: kinesis.Timestamp(v.CreatedMs), EnhancedMonitoring: monitoring(v),
		EncryptionType: new(encryptionType(v)), KeyId: encryptionKey(v), OpenShardCount: int32(v.OpenShards()),
		ConsumerCount: new(int32(len(v.Consumers))), QueueCount: new(int32(len(v.Ledgers))), ChannelCount: new(int32(len(v.Channels))),
		MaxRecordSizeInKiB: new(int32(v.MaxRecordKib)),
		WarmThroughput:     warmThroughput(m, v, c.Clock.NowMs()), RecordDistributionStrategy: distribution(v),
	}}
	if c.Header.Get(kinesis.MirrorHeader) != "" {
		hasShardLimits := slices.ContainsFunc(m.Brokers, (*pb.Broker).GetShardLimits)
		facts := kinesis.SourceFacts{IsMirror: v.Mirror != nil, IsFenced: v.FencedMs != 0, HasShardLimits: hasShardLimits, AnswersIdle: true}
		return operation.WithExtraField(c, out, "ShardstreamSource", facts), nil
	}
	return operation.WithStandbyField(c, out, "ShardstreamMirror", v.Mirror != nil), nil
}

// monitoring returns the EnhancedMonitoring list, which always has one element
// on AWS.
func monitoring(v *metadata.Stream) []kinesis.EnhancedMetrics {
	return []kinesis.EnhancedMetrics{{ShardLevelMetrics: metricNames(v.ShardMetrics)}}
}

func encryptionType(v *metadata.Stream) string {
	if v.DataKey == 0 {
		return kinesis.EncryptionTypeNone
	}
	return kinesis.EncryptionTypeKMS
}

// encryptionKey returns the KeyId of the stream's current data key, or nil if
// the stream is not encrypted.
func encryptionKey(v *metadata.Stream) *string {
	if k := v.FindDataKey(v.DataKey); k != nil {
		return new(k.KeyId)
	}
	return nil
}

// exclusiveStart returns the shard number in an ExclusiveStartShardId, or -1 if
// id is nil.
func exclusiveStart(c *operation.Call, id, name, arn *string) (int64, *kinesis.Error) {
	if id == nil {
		return -1, nil
	}
	if n, ok := stream.ParseShardName(*id); ok {
		return int64(n), nil
	}
	a, failure := address.OfStream(operation.Deref(name), operation.Deref(arn))
	if failure != nil {
		return 0, failure
	}
	return 0, c.ShardNotFound(*id, a)
}

func shardShape(s *pb.Shard) kinesis.Shard {
	created := metadata.CreatedSecond(s)
	shape := kinesis.Shard{
		ShardId:      stream.ShardName(s.Number),
		HashKeyRange: operation.HashRange(s),
		SequenceNumberRange: &kinesis.SequenceNumberRange{
			StartingSequenceNumber: stream.StartSequence(s.Number, created).String(),
		},
	}
	if len(s.Parents) > 0 {
		shape.ParentShardId = new(stream.ShardName(s.Parents[0]))
	}
	if len(s.Parents) > 1 {
		shape.AdjacentParentShardId = new(stream.ShardName(s.Parents[1]))
	}
	if s.State == pb.ShardState_SHARD_STATE_CLOSED || s.State == pb.ShardState_SHARD_STATE_EXPIRED {
		shape.SequenceNumberRange.EndingSequenceNumber = new(metadata.EndingSequence(s))
	}
	return shape
}

// Behaviour: ListStreams returns up to 100 streams in any state, sorted by
// name. The list starts after ExclusiveStartStreamName, which need not exist.
// NextToken is present whenever HasMoreStreams is true, because boto3's
// paginator needs both. In a request, NextToken overrides
// ExclusiveStartStreamName.

const maxListedStreams = 100

func listStreams(c *operation.Call, in *kinesis.ListStreamsInput) (*kinesis.ListStreamsOutput, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	after := operation.Deref(in.ExclusiveStartStreamName)
	if in.NextToken != nil {
		var page streamsToken
		if failure := c.Tokens.OpenPage(m, token.ListStreams, *in.NextToken, &page); failure != nil {
			return nil, failure
		}
		after = page.After
	}
	limit := operation.PageSize(in.Limit, maxListedStreams)
	out := &kinesis.ListStreamsOutput{StreamNames: []string{}, StreamSummaries: []kinesis.StreamSummary{}}
	for v := range m.StreamsAfter(after) {
		out.HasMoreStreams = len(out.StreamNames) == limit
		if out.HasMoreStreams {
			break
		}
		out.StreamNames = append(out.StreamNames, v.Name)
		out.StreamSummaries = append(out.StreamSummaries, kinesis.StreamSummary{
			StreamName: v.Name, StreamARN: v.ARN(c.Region(), m.Cluster.AccountId), StreamStatus: operation.StatusName(v.Status),
			StreamModeDetails: operation.ModeDetails(v.Mode), StreamCreationTimestamp: new(kinesis.Timestamp(v.CreatedMs)),
		})
	}
	if out.HasMoreStreams {
		next, failure := c.Tokens.SealPage(m, token.ListStreams, streamsToken{After: out.StreamNames[limit-1]})
		if failure != nil {
			return nil, failure
		}
		out.NextToken = &next
	}
	return out, nil
}

// streamsToken is the content of a ListStreams page token.
type streamsToken struct {
	After string // the last name on the previous page
}

// Behaviour: ListShards returns up to 1000 shards (or MaxResults, if lower),
// sorted by id. The list starts after ExclusiveStartShardId, which need not
// exist. Every page except the last has a NextToken, which contains the stream,
// the filter and the position. A request with a NextToken may add only
// MaxResults, and the name or ARN of the token's stream. A wrong
// StreamCreationTimestamp gives ResourceNotFound, and a CREATING stream gives
// ResourceInUse.
//
// In the filters, T0 is the trim horizon: the earliest time whose shards all
// still exist.
//
//	none, FROM_TRIM_HORIZON  shards that have not expired
//	AT_TRIM_HORIZON          shards that were open at T0
//	AT_LATEST                open shards
//	AT_TIMESTAMP             shards that were open at that time
//	FROM_TIMESTAMP           shards that were open at that time or later
//	AFTER_SHARD_ID           the same as ExclusiveStartShardId
//
// A shard is open through the millisecond of its closing, and its children from
// the next millisecond. So the open shards always cover the hash space exactly
// once. During a reshard, the list shows the parents as open and hides the
// children.
//
// The gateway clamps a timestamp between T0 and now, because Flink uses its own
// clock.

const maxListedShards = 1000

// shardFilter is the form of a ShardFilter in a page token.
type shardFilter struct {
	Type string // "" for none
	AtMs int64  // the Timestamp in Unix ms, if the type has one
}

func listShards(c *operation.Call, in *kinesis.ListShardsInput) (*kinesis.ListShardsOutput, *kinesis.Error) {
	m, v, t, failure := shardsPage(c, in)
	if failure != nil {
		return nil, failure
	}
	if failure := c.RefuseOwnMirror(v); failure != nil {
		return nil, failure
	}
	limit := operation.PageSize(in.MaxResults, maxListedShards)
	out := &kinesis.ListShardsOutput{Shards: make([]kinesis.Shard, 0, min(limit, len(v.Shards)))}
	at := max(t.Filter.AtMs, trimHorizon(v))
	for _, s := range v.Shards {
		if int64(s.Number) <= t.After || !metadata.IsReadable(m.Cluster, v.Stream, s) || !t.Filter.takes(v, s, at) {
			continue
		}
		if len(out.Shards) == limit {
			next, failure := c.Tokens.SealPage(m, token.ListShards, t)
			if failure != nil {
				return nil, failure
			}
			out.NextToken = &next
			break
		}
		out.Shards = append(out.Shards, shardShape(s))
		t.After = int64(s.Number)
	}
	return withDeletedBefore(c, m, v, out)
}

// shardsPage returns the stream and the starting position of a ListShards
// request.
func shardsPage(c *operation.Call, in *kinesis.ListShardsInput) (*metadata.View, *metadata.Stream, shardsToken, *kinesis.Error) {
	if in.NextToken != nil {
		return nextShardsPage(c, in)
	}
	none := shardsToken{}
	if in.StreamName == nil && in.StreamARN == nil {
		return nil, nil, none, kinesis.InvalidArgument("Either NextToken or StreamName should be provided.")
	}
	filter, after, failure := readFilter(c, in)
	if failure != nil {
		return nil, nil, none, failure
	}
	m, v, failure := c.Locate(in.StreamName, in.StreamARN)
	if failure != nil {
		return nil, nil, none, failure
	}
	account := m.Cluster.AccountId
	// Compare whole seconds, because a client's floating-point timestamp may lose
	// the milliseconds.
	if at := in.StreamCreationTimestamp; at != nil && int64(*at)/1000 != v.CreatedMs/1000 {
		return nil, nil, none, kinesis.StreamCreatedAtNotFound(v.Name, account, *at)
	}
	if v.Status == pb.StreamStatus_STREAM_STATUS_CREATING {
		return nil, nil, none, kinesis.StreamState(v.Name, account, operation.StatusName(v.Status))
	}
	return m, v, shardsToken{Stream: v.Id, Name: v.Name, After: after, Filter: filter}, nil
}

func nextShardsPage(c *operation.Call, in *kinesis.ListShardsInput) (*metadata.View, *metadata.Stream, shardsToken, *kinesis.Error) {
	var t shardsToken
	switch {
	case in.ShardFilter != nil:
		return nil, nil, t, kinesis.TokenTogetherWith("ShardFilter")
	case in.ExclusiveStartShardId != nil:
		return nil, nil, t, kinesis.TokenTogetherWith("ExclusiveStartShardId")
	case in.StreamCreationTimestamp != nil:
		return nil, nil, t, kinesis.TokenTogetherWith("StreamCreationTimestamp")
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, nil, t, failure
	}
	if failure := c.Tokens.OpenPage(m, token.ListShards, *in.NextToken, &t); failure != nil {
		return nil, nil, t, failure
	}
	if in.StreamName != nil || in.StreamARN != nil {
		a, failure := address.OfStream(operation.Deref(in.StreamName), operation.Deref(in.StreamARN))
		if failure != nil {
			return nil, nil, t, failure
		}
		if _, account := a.Find(m); a.Name != t.Name || account != m.Cluster.AccountId {
			return nil, nil, t, kinesis.InvalidArgument("NextToken does not match the provided StreamName.")
		}
	}
	v := m.StreamByName(t.Name)
	if v == nil {
		return nil, nil, t, kinesis.StreamNotFound(t.Name, m.Cluster.AccountId)
	}
	if v.Id != t.Stream { // the token is of an earlier stream
		return nil, nil, t, kinesis.InvalidNextToken()
	}
	return m, v, t, nil
}

// readFilter validates the ShardFilter. after is the higher of
// ExclusiveStartShardId and the filter's ShardId.
func readFilter(c *operation.Call, in *kinesis.ListShardsInput) (f shardFilter, after int64, failure *kinesis.Error) {
	after, failure = exclusiveStart(c, in.ExclusiveStartShardId, in.StreamName, in.StreamARN)
	if failure != nil || in.ShardFilter == nil {
		return f, after, failure
	}
	filter := in.ShardFilter
	f.Type = operation.Deref(filter.Type)
	wantsID := f.Type == kinesis.ShardFilterTypeAfterShardID
	wantsTime := f.Type == kinesis.ShardFilterTypeAtTimestamp || f.Type == kinesis.ShardFilterTypeFromTimestamp
	switch {
	case wantsID && filter.ShardId == nil:
		return f, after, kinesis.FilterMemberRequired(f.Type, "ShardId")
	case !wantsID && filter.ShardId != nil:
		return f, after, kinesis.FilterMemberNotExpected(f.Type, "ShardId")
	case wantsTime && filter.Timestamp == nil:
		return f, after, kinesis.FilterMemberRequired(f.Type, "Timestamp")
	case !wantsTime && filter.Timestamp != nil:
		return f, after, kinesis.FilterMemberNotExpected(f.Type, "Timestamp")
	}
	if wantsTime {
		f.AtMs = int64(*filter.Timestamp)
	}
	if wantsID {
		from, failure := exclusiveStart(c, filter.ShardId, in.StreamName, in.StreamARN)
		return f, max(after, from), failure
	}
	return f, after, nil
}

// trimHorizon returns the earliest time whose shards all still exist. It follows from the expired shards, not from the
// retention, because only the metadata decides when a shard expires.
func trimHorizon(v *metadata.Stream) (ms int64) {
	isListed := func(number uint32) bool { return metadata.IsListed(v.Shard(number)) }
	if i := slices.IndexFunc(v.Shards, metadata.IsListed); i < 0 || !v.Shards[i].Mirrored {
		return max(v.CreatedMs, v.ExpiredMs+1)
	}
	// The closing times of mirrored shards are not those of the source. So use the latest creation among the shards that have no
	// listed parent.
	for _, s := range v.Shards {
		if metadata.IsListed(s) && !slices.ContainsFunc(s.Parents, isListed) {
			ms = max(ms, s.CreatedMs)
		}
	}
	return ms
}

// openUntil returns the last millisecond in which a closed shard was open. The closing time of a mirrored shard is not that of
// the source, so the creation of its first child counts instead.
func openUntil(v *metadata.Stream, s *pb.Shard) int64 {
	if s.Mirrored {
		i, _ := metadata.ShardIndex(v.Shards, s.Number)
		for _, child := range v.Shards[i:] {
			if slices.Contains(child.Parents, s.Number) {
				return child.CreatedMs - 1
			}
		}
	}
	return s.ClosedMs
}

// takes reports whether a listed shard matches the filter. at is the filter's time, or the trim horizon if that is later.
func (f shardFilter) takes(v *metadata.Stream, s *pb.Shard, at int64) bool {
	open := s.State != pb.ShardState_SHARD_STATE_CLOSED && s.State != pb.ShardState_SHARD_STATE_EXPIRED
	switch f.Type {
	case kinesis.ShardFilterTypeAtTrimHorizon, kinesis.ShardFilterTypeAtTimestamp:
		return s.CreatedMs <= at && (open || openUntil(v, s) >= at)
	case kinesis.ShardFilterTypeAtLatest:
		return open
	case kinesis.ShardFilterTypeFromTimestamp:
		return open || openUntil(v, s) >= at
	}
	return true
}

// shardsToken is the content of a ListShards page token.
type shardsToken struct {
	Stream uint64 // stream id
	Name   string
	After  int64 // number of the last shard on the previous page
	Filter shardFilter
}
