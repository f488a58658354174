// Package iceberg delivers the rounds of a channel to an Iceberg table, exactly once.
//
// A round is a numbered, fixed set of offset ranges. An attempt writes their records to Parquet files, and commits those
// together with a commit marker, a table property that names the round. So a retry can see that the round is done.
package iceberg

import (
	"context"
	"fmt"
	"strings"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/gateway/delivery/channels/iceberg/manifest"
	"shardstream/gateway/delivery/channels/iceberg/rows"
	"shardstream/internal/bucket"
	"shardstream/internal/columns"
	pb "shardstream/proto/shardstream/v1"
)

// Config describes the sink of one channel.
type Config struct {
	// Channel must be as new as the round: its totals show whether the table has existed.
	Channel *pb.Channel
	Stream  string // the stream's name
	Catalog catalog.Config
	// Bucket opens a bucket that the catalog names. It refuses those that the operator has not allowed (D9).
	Bucket func(ctx context.Context, name string) (bucket.Store, error)
	// DeadLetters gets a long range in parts of 100,000 offsets, each with its own Start.
	DeadLetters delivery.DeadLetters
	// TestName ends the names of Check's files. It must differ among gateways, because they check at the same time.
	TestName string
}

type sink struct {
	Config
	settings *pb.ChannelTable
	schema   *columns.Schema
	limits   limits
}

// limits bound a sink's memory and the table's metadata. Tests lower them.
type limits struct {
	openFiles     int
	fileBytes     int    // of all open files together
	delayedBytes  int    // of the records that wait for a file
	letterOffsets uint64 // per call of DeadLetters
	mergeAt       int    // small manifests
}

// New returns a sink. It does no I/O and is cheap, so a caller may make a sink for each round.
func New(c Config) (delivery.Sink, error) { return newTableSink(c) }

func newTableSink(c Config) (*sink, error) {
	settings := c.Channel.GetSettings().GetTable()
	schema, err := columns.Load(settings.GetSchema(), settings.GetPartitionColumn())
	if err != nil {
		return nil, err
	}
	// Each column of an open file takes about 50 KiB of buffers.
	openFiles := min(max(1024/schema.Fields, 1), 8)
	return &sink{c, settings, schema, limits{openFiles: openFiles, letterOffsets: 100_000, fileBytes: 32 << 20, delayedBytes: 16 << 20, mergeAt: 100}}, nil
}

// attempt is the state of one call of Check or Deliver.
type attempt struct {
	*sink
	round  delivery.Round
	client *catalog.Client
	table  *catalog.Table // as last seen; nil before the table exists
	// numbered is the schema with the table's column ids. alter sets it.
	numbered *columns.Schema
	store    store
	files    []manifest.DataFile // uploaded
	totals   *pb.ChannelTotals
	unknown  rows.UnknownFields
	reason   string          // of the last dead letter
	next     *pb.ChannelMark // for a commit on top of table
}

func (s *sink) begin(ctx context.Context, r delivery.Round) (a *attempt, err error) {
	a = &attempt{sink: s, round: r, store: store{s.Bucket, make(map[string]bucket.Store), s.Channel.GetSettings().GetKmsKeyId()}, totals: new(pb.ChannelTotals)}
	if a.client, err = catalog.Connect(ctx, s.Catalog, s.settings.GetNamespace(), s.settings.GetName()); err != nil {
		return nil, err
	}
	return a, a.load(ctx)
}

// Check tries what a round needs, except for the commit. It leaves no table, because a channel that
// is created again would refuse that table.
func (s *sink) Check(ctx context.Context) error {
	a, err := s.begin(ctx, delivery.Round{})
	if err == nil && a.table == nil {
		var location string
		if location, err = a.client.Stage(ctx, a.definition()); location != "" {
			return a.store.try(ctx, location, a.ownPrefix()+s.TestName)
		}
	}
	if catalog.IsPermanent(err) {
		return delivery.FatalOf(err)
	}
	return err
}

func (s *sink) Deliver(ctx context.Context, r delivery.Round) (delivery.Result, error) {
	a, err := s.begin(ctx, r)
	if err != nil {
		return delivery.Result{}, err
	}
	done, err := a.committed(ctx)
	if err != nil || done != nil {
		return a.result(done), err
	}
	if err := a.write(ctx); err != nil {
		a.store.delete(ctx, a.dataPaths()) // no commit has named them
		return delivery.Result{}, err
	}
	if len(a.files) == 0 {
		return delivery.Result{Totals: a.totals, Reason: a.reason, Marker: r.LastMarker}, nil
	}
	done, err = a.commit(ctx)
	return a.result(done), err
}

func (a *attempt) result(m *marker) delivery.Result {
	if m == nil {
		return delivery.Result{}
	}
	result := delivery.Result{Totals: m.totals, Reason: a.reason, UnknownNames: a.unknown.Names(), LastObject: fmt.Sprintf("%s, snapshot %d", a.name(), m.snapshot)}
	if m.Sequence > 0 {
		result.Marker = m.ChannelMark
	}
	return result
}

func (s *sink) name() string {
	return "table " + s.settings.GetNamespace() + "." + s.settings.GetName()
}

// load reads the table's metadata, and checks that the table is still the channel's own.
func (a *attempt) load(ctx context.Context) error {
	t, err := a.client.Load(ctx)
	existed := a.table != nil || a.Channel.GetTotals().GetRecords() > 0
	foreign := t != nil && (t.Properties[ownerProperty] != a.Channel.GetId() || (a.table != nil && a.table.UUID != t.UUID))
	switch {
	case err != nil:
		return err
	case existed && t == nil:
		return &delivery.Fatal{Reason: a.name() + " was dropped or renamed"}
	case existed && foreign:
		return &delivery.Fatal{Reason: a.name() + " was replaced by another table"}
	case foreign:
		return &delivery.Fatal{Reason: a.name() + " exists already; a channel writes only to a table that it has created"}
	}
	a.table = t
	return nil
}

func (a *attempt) path(format string, args ...any) string {
	return strings.TrimRight(a.table.Location, "/") + fmt.Sprintf(format, args...)
}

func (a *attempt) dataPaths() (paths []string) {
	for _, f := range a.files {
		paths = append(paths, f.Path)
	}
	return paths
}
