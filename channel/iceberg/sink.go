// Package iceberg delivers the rounds of a channel to an Iceberg table, exactly once. DESIGN.md
// explains the protocol.
package iceberg

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/channel"
	"shardstream/channel/iceberg/catalog"
	"shardstream/channel/iceberg/columns"
	"shardstream/channel/iceberg/manifest"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
)

// ownerProperty holds the id of the channel that has created the table.
const ownerProperty = "shardstream.channel"

// Config describes the sink of one channel.
type Config struct {
	// Channel must be as new as the round: its totals show whether the table has existed.
	Channel *pb.Channel
	Stream  string // the stream's name
	Catalog catalog.Config
	// Bucket opens a bucket that the catalog names. It refuses those that the operator has not allowed (D9).
	Bucket func(ctx context.Context, name string) (bucket.Store, error)
	// DeadLetters gets a long range in parts of 100,000 offsets, each with its own Start.
	DeadLetters channel.DeadLetters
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
func New(c Config) (channel.Sink, error) {
	settings := c.Channel.GetSettings().GetTable()
	schema, err := columns.Compile(settings.GetSchema(), settings.GetPartitionColumn())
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
	round  channel.Round
	client *catalog.Client
	table  *catalog.Table // as last seen; nil before the table exists
	store  store
	files  []manifest.DataFile // uploaded
	totals *pb.ChannelTotals
	next   *pb.ChannelMark // for a commit on top of table
}

func (s *sink) begin(ctx context.Context, r channel.Round) (a *attempt, err error) {
	a = &attempt{sink: s, round: r, store: store{s.Bucket, make(map[string]bucket.Store), s.Channel.GetSettings().GetKmsKeyId()}, totals: new(pb.ChannelTotals)}
	if a.client, err = catalog.Connect(ctx, s.Catalog, s.settings.GetNamespace(), s.settings.GetName()); err != nil {
		return nil, err
	}
	return a, a.load(ctx)
}

func (s *sink) Check(ctx context.Context) error {
	_, err := s.begin(ctx, channel.Round{})
	return err
}

func (s *sink) Deliver(ctx context.Context, r channel.Round) (channel.Result, error) {
	a, err := s.begin(ctx, r)
	if err != nil {
		return channel.Result{}, err
	}
	done, err := a.committed(ctx)
	if err != nil || done != nil {
		return a.result(done), err
	}
	if err := a.write(ctx); err != nil {
		a.store.delete(ctx, a.dataPaths()) // no commit has named them
		return channel.Result{}, err
	}
	if len(a.files) == 0 {
		return channel.Result{Totals: a.totals, Mark: r.LastMark}, nil
	}
	done, err = a.commit(ctx)
	return a.result(done), err
}

func (s *sink) result(m *mark) channel.Result {
	if m == nil {
		return channel.Result{}
	}
	result := channel.Result{Totals: m.totals, LastObject: fmt.Sprintf("%s, snapshot %d", s.name(), m.snapshot)}
	if m.Sequence > 0 {
		result.Mark = m.ChannelMark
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
	foreign := t != nil && (t.Properties[ownerProperty] != a.Channel.GetId() || a.table != nil && a.table.UUID != t.UUID)
	switch {
	case err != nil:
		return err
	case existed && t == nil:
		return &channel.Fatal{Reason: a.name() + " was dropped or renamed"}
	case existed && foreign:
		return &channel.Fatal{Reason: a.name() + " was replaced by another table"}
	case foreign:
		return &channel.Fatal{Reason: a.name() + " exists already; a channel writes only to a table that it has created"}
	}
	a.table = t
	return nil
}

func (a *attempt) create(ctx context.Context) (err error) {
	partition := catalog.SpecField{ID: 1000, Name: a.schema.Partition.Name + "_hour", Source: a.schema.Partition.ID, Transform: "hour"}
	for slices.ContainsFunc(a.schema.Root.Fields, func(f *columns.Field) bool { return strings.EqualFold(f.Name, partition.Name) }) {
		partition.Name += "_"
	}
	a.table, err = a.client.Create(ctx, a.schema, catalog.Spec{Fields: []catalog.SpecField{partition}}, map[string]string{
		ownerProperty:        a.Channel.GetId(),
		"shardstream.stream": a.Stream,
		"format-version":     "2",
		keepCountProperty:    fmt.Sprint(keepCount),
		keepMsProperty:       fmt.Sprint(keepMs),

		"write.metadata.delete-after-commit.enabled": "true",
		"write.metadata.previous-versions-max":       "10",
	})
	if err == nil {
		return nil
	}
	// Another attempt may have been faster, or the answer was lost.
	if loadErr := a.load(ctx); loadErr != nil || a.table != nil {
		return loadErr
	}
	return err
}

// layout returns how the table holds the channel's files. It fails if another engine has changed
// the table so that they don't fit.
func (a *attempt) layout() (l manifest.Layout, err error) {
	l = manifest.Layout{SchemaID: a.table.SchemaID, Column: a.schema.Partition.ID}
	// A table keeps its previous specs, and accepts files in any of them.
	i := slices.IndexFunc(a.table.Specs, func(s catalog.Spec) bool {
		return len(s.Fields) == 1 && s.Fields[0].Transform == "hour" && s.Fields[0].Source == l.Column
	})
	switch l.Schema, err = a.schema.Current(a.table.Schemas, l.SchemaID); {
	case err != nil:
	case a.table.FormatVersion != 2:
		err = fmt.Errorf("its format version is %d, but channels write only version 2", a.table.FormatVersion)
	case i < 0:
		err = errors.New("it has no partition spec with only the hour of the partition column; add that spec again")
	default:
		spec := a.table.Specs[i]
		l.SpecID, l.FieldID, l.FieldName = spec.ID, spec.Fields[0].ID, spec.Fields[0].Name
		return l, nil
	}
	return l, fmt.Errorf("can't write to %s: %w", a.name(), err)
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
