package use

import (
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/internal/values"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

type streamTrimCmd struct {
	settingFlags
	Before string `required:"" env:"-" placeholder:"TIME" help:"Delete the records that arrived before this time, such as 6h (ago), 2026-03-01T12:00:00Z or now."`
	cli.ConfirmFlag
}

func (streamTrimCmd) Help() string {
	return `Deletes the older records of all shards permanently, also from the archive. Readers treat them as expired. The command
says how much it would delete, names the consumers that would lose unread records, and asks first. It needs the permission
DeleteStream, or access to the brokers.

Examples:
  shardstream stream trim clicks --before 6h
  shardstream stream trim clicks --before now --yes`
}

func (c *streamTrimCmd) Run(e *cli.Env) error {
	before, err := values.Time(c.Before, time.Now())
	switch {
	case err != nil:
		return cli.Usagef("--before %s: %v", c.Before, err)
	case before.After(time.Now()):
		return cli.Usagef("--before %s: want a time in the past, or now", c.Before)
	}
	s, err := c.findToTrim(e)
	if err != nil {
		return err
	}
	ms := before.UnixMilli()
	amounts, losers := s.preview(e, lag.Deletion{BeforeMs: ms})
	loss := fmt.Sprintf("This permanently deletes the records of stream %s at %s that arrived before %s", s.Name, s.place, text.Time(ms))
	if err := c.Confirm(e, loss+amounts, s.Name); err != nil {
		return err
	}
	trim := &pb.Command{Op: &pb.Command_TrimStream{TrimStream: &pb.TrimStream{StreamId: s.id, BeforeMs: ms}}}
	if err := s.change(e, trim, func() error { return sdk.Trim(e.Ctx, s.client, s.Name, s.id, before) }); err != nil {
		return err
	}
	return c.Printf(e, map[string]any{"name": s.Name, "beforeMs": ms, "consumers": losers},
		"stream %s now has no records that arrived before %s", s.Name, text.Time(ms))
}

// A trimTarget is a stream whose owner gives up records. It has either view and brokers, or client and stream.
type trimTarget struct {
	retentionRow // with the size limit that is in force
	id           uint64
	place        string // for questions

	view    *health.View
	brokers *connect.BrokerFlags
	client  *kinesis.Client
	stream  *sdk.Stream
}

func (f *streamFlags) findToTrim(e *cli.Env) (*trimTarget, error) {
	v, client, err := f.Reach(e, connect.ToChange)
	if err != nil {
		return nil, err
	}
	if v != nil {
		s, err := streamIn(v, f.Name)
		if err != nil {
			return nil, err
		}
		row := retentionRow{s.Name, s.RetentionHours, metadata.SizeLimit(s.Stream)}
		return &trimTarget{retentionRow: row, id: s.Id, place: "broker " + v.AskedAt, view: v, brokers: f.Brokers()}, nil
	}
	s, err := f.findAt(e, client)
	if err != nil {
		return nil, err
	}
	return newTrimTarget(e, s, f.Endpoint), nil
}

func newTrimTarget(e *cli.Env, s *sdk.Stream, endpoint string) *trimTarget {
	overview, _ := s.Overview(e.Ctx) // it needs a permission that the change does not
	if overview.MaxBytesWaits {
		overview.MaxBytes = 0
	}
	row := retentionRow{*s.StreamName, uint32(*s.RetentionPeriodHours), overview.MaxBytes}
	return &trimTarget{retentionRow: row, id: overview.ID, place: endpoint, client: s.Client(), stream: s}
}

func (s *trimTarget) change(e *cli.Env, atBrokers *pb.Command, atGateway func() error) (err error) {
	if s.view != nil {
		_, err = s.brokers.Propose(e.Ctx, atBrokers)
	} else {
		err = adviseBrokers(atGateway())
	}
	if err != nil && e.Ctx.Err() != nil {
		return fmt.Errorf("interrupted; 'shardstream stream describe %s' shows whether the change was made", s.Name)
	}
	return err
}
