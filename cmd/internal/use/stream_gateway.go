package use

import (
	"errors"
	"fmt"
	"io"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/stream"
)

// This file lets 'stream list' and 'stream describe' ask a gateway, or AWS.

func rowOfOverview(o sdk.StreamOverview) streamRow {
	return streamRow{
		Name: o.Name, ID: &o.ID, Status: o.Status, Open: o.OpenShards, Shards: &o.AllShards, Offline: &o.OfflineShards,
		Retention: o.RetentionHours,
		Created:   text.Time(o.CreatedMs), Tags: o.Tags, Protected: &o.Protected, Auto: o.Auto, Mode: modeName(o.OnDemand),
		Compression: o.Compression, compressionInUse: o.CompressionInUse, MaxBytes: o.MaxBytes, TrimmedBeforeMs: o.TrimmedBeforeMs,
		FencedMs: o.FencedMs, StoppedMs: o.ConsumersStoppedMs,
	}
}

func rowOfDescription(s *sdk.Stream) streamRow {
	r := settingsRowOf(s)
	return streamRow{
		Name: r.Name, Status: r.Status, Open: r.Open, Retention: r.Retention, Created: text.Time(s.StreamCreationTimestamp.UnixMilli()),
		Auto: s.RecordDistributionStrategy == types.RecordDistributionStrategyAuto, Mode: r.Mode,
	}
}

// noteMissing explains why an answer has gaps.
func noteMissing(e *cli.Env, what string, why error) {
	fmt.Fprintf(e.Stderr, "note: %s are unknown: %v\n", what, why)
}

const consoleFacts = "sizes, protection and offline shards"

func (c *streamListCmd) askGateway(e *cli.Env, client *kinesis.Client) ([]streamRow, error) {
	overviews, err := sdk.ListOverviews(e.Ctx, client)
	if sdk.IsUnreachable(err) {
		return nil, err
	} else if err != nil {
		rows, failure := c.askKinesis(e, client)
		if failure == nil && len(rows) > 0 {
			noteMissing(e, consoleFacts, err)
		}
		return rows, failure
	}
	if len(overviews) == 0 && sdk.IsRestricted(e.Ctx, client) {
		fmt.Fprintln(e.Stderr, "note: the list has only the streams on which your key may call DescribeStreamSummary")
	}
	sizes, err := sdk.StreamSizes(e.Ctx, client, "")
	if err != nil && len(overviews) > 0 {
		noteMissing(e, "sizes", err)
	}
	rows := []streamRow{}
	for _, o := range overviews {
		r := rowOfOverview(o)
		if size, ok := sizes[o.Name]; ok {
			r.setSize(size)
		}
		rows = append(rows, r)
	}
	return rows, nil
}

// askKinesis lists the streams with the Kinesis API alone. Like the console's API, it leaves out those
// that the key may not describe.
func (c *streamListCmd) askKinesis(e *cli.Env, client *kinesis.Client) ([]streamRow, error) {
	listed, err := sdk.ListStreams(e.Ctx, client)
	if err != nil {
		return nil, err
	}
	rows := []streamRow{}
	err = waitFor(e, "describing "+text.Plural(len(listed), "stream"), func() error {
		for _, summary := range listed { // one by one, because AWS allows only a few calls a second
			s, err := sdk.FindStream(e.Ctx, client, *summary.StreamName)
			if errors.Is(err, sdk.ErrNoStream) || sdk.CallCode(err) == "AccessDeniedException" {
				continue
			} else if err != nil {
				return err
			}
			r := rowOfDescription(s)
			if c.JSON {
				r.Tags, _ = s.Tags(e.Ctx) // null stands for unknown
			}
			rows = append(rows, r)
		}
		return nil
	})
	return rows, err
}

// listedQueueRow is a queue as a gateway lists it. It uses the names of streamQueueRow.
type listedQueueRow struct {
	Name    string      `json:"name"`
	Status  string      `json:"status"`
	Backlog *backlogRow `json:"backlog,omitempty"`
}

func (c *streamDescribeCmd) askGateway(e *cli.Env, client *kinesis.Client) error {
	s, err := c.findAt(e, client)
	if err != nil {
		return err
	}
	shards, err := s.Shards(e.Ctx)
	if err != nil {
		return err
	}
	row, shardList := rowOfDescription(s), listedShardRows(shards)
	if o, err := s.Overview(e.Ctx); err != nil {
		row.Shards = new(len(shards))
		noteMissing(e, consoleFacts, err)
	} else {
		row = rowOfOverview(o)
		addNodes(shardList, o)
		if o.MaxBytesWaits {
			noteWaitingLimit(e, o.Name, o.MaxBytes)
		}
		if m, err := (sdk.Mirror{Client: client, Name: o.Name}).Status(e.Ctx); err == nil {
			row.MirrorOf = m.Source
		}
		if sizes, err := sdk.StreamSizes(e.Ctx, client, o.Name); err != nil {
			noteMissing(e, "sizes", err)
		} else {
			row.setSize(sizes[o.Name])
		}
	}
	if row.Tags, err = s.Tags(e.Ctx); err != nil {
		noteMissing(e, "tags", err)
	}
	listed, err := s.Queues(e.Ctx)
	if err != nil {
		noteMissing(e, "queues", err)
	}
	queues := []listedQueueRow{}
	for _, q := range listed {
		queues = append(queues, listedQueueRow{*q.QueueName, string(q.QueueStatus), backlogOf(sdk.QueueBacklog(e.Ctx, client, *q.QueueARN))})
	}
	limits := settingsRowOf(s).streamLimits
	return cli.JSONFlag{JSON: c.JSON}.Print(e, struct {
		streamRow
		streamLimits
		ARN       string           `json:"arn"`
		ShardList []listedShardRow `json:"shardList"`
		Queues    []listedQueueRow `json:"queues"`
	}{row, limits, *s.StreamARN, shardList, queues}, func(w io.Writer) {
		printStreamHead(w, row, limits)
		printListedShards(w, shardList)
		if len(queues) > 0 {
			fmt.Fprintln(w, "\nQUEUE\tSTATUS\t"+backlogColumns)
		}
		for _, q := range queues {
			fmt.Fprintf(w, "%s\t%s\t%s\n", q.Name, q.Status, q.Backlog.columns())
		}
	})
}

func addNodes(rows []listedShardRow, o sdk.StreamOverview) {
	byName := make(map[string]*listedShardRow)
	for i := range rows {
		byName[rows[i].Shard] = &rows[i]
	}
	for _, s := range o.Shards {
		if r := byName[stream.ShardName(s.Number)]; r != nil {
			r.Offline, r.Leader, r.InSync, r.Acknowledge = &s.Offline, s.Leader, s.InSync, s.Acknowledge
		}
	}
}
