package control

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/stream"
)

// This file lists and describes streams for a command that calls a gateway. It prefers the HTTP API, whose overview of a
// stream has more facts, and falls back to the Kinesis API.

func streamOfOverview(o sdk.StreamOverview) Stream {
	return Stream{
		Name: o.Name, ID: &o.ID, Status: o.Status, Open: o.OpenShards, Shards: &o.AllShards, Offline: &o.OfflineShards,
		Retention: o.RetentionHours,
		Created:   text.Time(o.CreatedMs), Tags: o.Tags, Protected: &o.Protected, Auto: o.Auto, Mode: modeName(o.OnDemand),
		Compression: o.Compression, CompressionInUse: o.CompressionInUse, MaxBytes: o.MaxBytes, TrimmedBeforeMs: o.TrimmedBeforeMs,
		FencedMs: o.FencedMs, StoppedMs: o.ConsumersStoppedMs,
	}
}

// StreamInKinesis returns what the Kinesis API says about a stream.
func StreamInKinesis(s *sdk.Stream) (Stream, Limits) {
	const usualRecordKiB = 1024 // for endpoints that have no such setting
	limits := Limits{KeyID: aws.ToString(s.KeyId), MaxRecord: int64(max(aws.ToInt32(s.MaxRecordSizeInKiB), usualRecordKiB)) << 10}
	return Stream{
		Name: *s.StreamName, Status: string(s.StreamStatus), Open: int(*s.OpenShardCount), Retention: uint32(*s.RetentionPeriodHours),
		Created: text.Time(aws.ToTime(s.StreamCreationTimestamp).UnixMilli()), Mode: modeName(s.OnDemand()),
		Auto: s.RecordDistributionStrategy == types.RecordDistributionStrategyAuto,
	}, limits
}

// ShardsInKinesis returns what the Kinesis API says about shards.
func ShardsInKinesis(shards []sdk.Shard) []Shard {
	rows := []Shard{}
	for _, s := range shards {
		r := Shard{
			Shard: s.Name, State: "closed", HashRange: [2]string{s.Start.String(), s.End.String()}, Parents: s.Parents,
		}
		if s.Open {
			r.State = "open"
		}
		rows = append(rows, r)
	}
	return rows
}

// noteMissing explains why a result has gaps.
func noteMissing(e *cli.Env, what string, why error) {
	fmt.Fprintf(e.Stderr, "note: %s are unknown: %v\n", what, why)
}

const consoleFacts = "sizes, protection and offline shards"

// Streams implements Cluster.
func (g Gateway) Streams(e *cli.Env, needsTags bool) ([]Stream, error) {
	overviews, err := sdk.ListOverviews(e.Ctx, g.Client)
	if sdk.IsUnreachable(err) {
		return nil, adviseBrokers(err)
	} else if err != nil {
		rows, failure := g.streamsInKinesis(e, needsTags)
		if failure == nil && len(rows) > 0 {
			noteMissing(e, consoleFacts, err)
		}
		return rows, adviseBrokers(failure)
	}
	if len(overviews) == 0 && sdk.IsRestricted(e.Ctx, g.Client) {
		fmt.Fprintln(e.Stderr, "note: the list has only the streams on which your key may call DescribeStreamSummary")
	}
	sizes, err := sdk.StreamSizes(e.Ctx, g.Client, "")
	if err != nil && len(overviews) > 0 {
		noteMissing(e, "sizes", err)
	}
	rows := []Stream{}
	for _, o := range overviews {
		r := streamOfOverview(o)
		if size, ok := sizes[o.Name]; ok {
			r.setSize(size)
		}
		rows = append(rows, r)
	}
	return rows, nil
}

// streamsInKinesis lists the streams with the Kinesis API alone. Like the HTTP API, it omits those that the key may not describe.
func (g Gateway) streamsInKinesis(e *cli.Env, needsTags bool) ([]Stream, error) {
	listed, err := sdk.ListStreams(e.Ctx, g.Client)
	if err != nil {
		return nil, err
	}
	rows := []Stream{}
	defer text.Progress(e.Stderr, func(time.Duration) string { return "describing " + text.Plural(len(listed), "stream") })()
	for _, summary := range listed { // one by one, because AWS allows only a few calls a second
		s, err := sdk.FindStream(e.Ctx, g.Client, *summary.StreamName)
		if errors.Is(err, sdk.ErrNoStream) || sdk.CallCode(err) == "AccessDeniedException" {
			continue
		} else if err != nil {
			return nil, err
		}
		r, _ := StreamInKinesis(s)
		if needsTags {
			r.Tags, _ = s.Tags(e.Ctx) // nil stands for unknown
		}
		rows = append(rows, r)
	}
	return rows, nil
}

// Describe implements Cluster.
func (g Gateway) Describe(e *cli.Env, nameOrARN string) (*Description, error) {
	s, err := g.FindStream(e.Ctx, nameOrARN)
	if err != nil {
		return nil, adviseBrokers(err)
	}
	shards, err := s.Shards(e.Ctx)
	if err != nil {
		return nil, err
	}
	d := &Description{ARN: *s.StreamARN, ShardList: ShardsInKinesis(shards)}
	d.Stream, d.Limits = StreamInKinesis(s)
	d.Shards = new(len(shards))
	if o, err := s.Overview(e.Ctx); err != nil {
		noteMissing(e, consoleFacts, err)
	} else {
		g.addOverview(e, d, o)
	}
	if d.Tags, err = s.Tags(e.Ctx); err != nil {
		noteMissing(e, "tags", err)
	}
	queues, err := s.Queues(e.Ctx)
	if err != nil {
		noteMissing(e, "queues", err)
	}
	for _, q := range queues {
		backlog, _, _ := sdk.QueueBacklog(e.Ctx, g.Client, *q.QueueARN) // nil stands for unknown
		d.Queues = append(d.Queues, Queue{Name: *q.QueueName, Status: string(q.QueueStatus), Backlog: backlog})
	}
	return d, nil
}

// addOverview adds what only the HTTP API has.
func (g Gateway) addOverview(e *cli.Env, d *Description, o sdk.StreamOverview) {
	d.Stream, d.MaxBytesWaits = streamOfOverview(o), o.MaxBytesWaits
	var mirror struct{ Source string }
	if sdk.CallConsole(e.Ctx, g.Client, http.MethodGet, streamRoute(o.Name, "mirror"), nil, &mirror) == nil {
		d.MirrorOf = mirror.Source
	}
	if sizes, err := sdk.StreamSizes(e.Ctx, g.Client, o.Name); err != nil {
		noteMissing(e, "sizes", err)
	} else {
		d.setSize(sizes[o.Name])
	}
	byName := make(map[string]*Shard)
	for i := range d.ShardList {
		byName[d.ShardList[i].Shard] = &d.ShardList[i]
	}
	for _, s := range o.Shards {
		r := byName[stream.ShardName(s.Number)]
		if r == nil {
			continue
		}
		r.Offline = &s.Offline
		r.InSync, r.Acknowledge = s.InSync, s.Acknowledge
		if s.Leader != "" {
			r.Leader = &s.Leader
		}
	}
}
