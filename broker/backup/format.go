// Package backup copies a running cluster to a bucket, and restores a new cluster from that copy.
//
// A bucket has these objects:
//
//	backups/TIME                          a manifest: the metadata, each shard's offsets, and each stream's packs
//	records/SERIES/STREAM/SHARD.ERA/NAME  a loose chunk: the batches of a range of offsets
//	records/SERIES/STREAM/packs/NAME      a pack: chunks of one stream from one run (pack.go)
//	series/SERIES/TIME                    a label; saves reading a manifest to learn its series. Empty, except during Prune
//	runs/SERIES/RUN                       empty; marks the start of a run (leftovers.go)
//
// A run is one call of Create, and a part is what a backup has of one shard. An era is the time between two
// recoveries of a shard. A ledger is an internal stream with the state of a queue or of the lease store.
//
// Package chunk defines the chunks. Any chunks that cover a manifest's offsets will do, because committed
// records never change within an era. So the backups of a series share their chunks, and an interrupted
// backup continues where it stopped.
//
// The cost of a run does not grow with the age of the bucket. A run learns what the bucket has from the last
// manifest (stock.go), and checks a bounded part of that (audit.go). New records go into packs, and all others, such as
// those of a first backup or a repair, into loose chunks (store.go). Streams never share an object, so each stream's
// records leave the bucket by its own retention, trims and deletion (release.go, prune.go). A reader merges the packs
// and the loose chunks page by page (walk.go).
//
// A series is the backups of one cluster, and has the cluster's id as its name. Copies of a cluster's
// disks have the same id. So a cluster that lacks something of its series starts another series, whose
// name has a random suffix (history.go). Nobody can tell production from its copy, so no cluster is
// refused, a run changes only its own series, and a restore does not choose between series that have
// diverged (catalog.go).
// A hole is a range of offsets whose records the cluster has lost. An omission is the end of a part that the run could not read.
// A pin is the checksum of one of a part's newest chunks, and a tip describes the last record of a chunk (stock.go).
package backup

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"shardstream/internal/bucket"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	"shardstream/stream"
)

const (
	// formatVersion is the format of new manifests. The formats 1 to 3 have the same fields. They only kept
	// releases from restoring what they did not know, which the level of the metadata does since format 4.
	formatVersion = 4
	// packLevel is the metadata level from which backups have packs. Earlier releases refuse to restore that
	// level, but can still list the bucket, and add backups to it.
	packLevel = 17

	runsDir      = "runs/"
	seriesDir    = "series/"
	manifestsDir = "backups/"
	recordsDir   = "records/"
	nameLayout   = "20060102T150405.000Z"
	// shardsAtOnce limits the memory: each shard in progress holds about two chunks.
	shardsAtOnce = 8
	// queriesAtOnce is the limit for calls whose responses have no records, so that many of them share a system call.
	queriesAtOnce = 64
)

// manifest describes one backup. It is stored as JSON with gzip, which adds a checksum.
type manifest struct {
	Format   int
	Cluster  string // the series
	Origin   string // see metadata.OriginID
	Metadata []byte // a snapshot without the token key
	Parts    []*part
	// Announced reports that the cluster's metadata had this backup's name before the manifest existed.
	Announced bool `json:",omitempty"`

	// Releases before 2.1 lack the other fields.
	Packed  bool                         `json:",omitempty"` // the cluster had packLevel
	Packs   map[stream.StreamID]*packSet `json:",omitempty"`
	Runs    []string                     `json:",omitempty"` // of this backup and those just before it, the oldest first
	Audited auditPosition                `json:",omitzero"`
}

// packSet describes the packs of one stream.
type packSet struct {
	Numbers spans  // of the packs that the backup uses
	Next    uint64 // the first number that no pack has had
	// Released is the fingerprint of the parts for which releasePacks has last run.
	Released uint64

	hasLoss bool // this run has lost some of the packs
}

// omissions returns the shards of which the backup lacks records.
func (m *manifest) omissions() map[stream.ShardID]bool {
	omitted := make(map[stream.ShardID]bool)
	for _, p := range m.Parts {
		if p.Omission != "" {
			omitted[p.Shard] = true
		}
	}
	return omitted
}

// state returns the metadata of the backup, also as a view.
func (m *manifest) state() (*metadata.State, *metadata.View, error) {
	state, err := metadata.ReadSnapshot(bytes.NewReader(m.Metadata))
	if err != nil {
		return nil, nil, err
	}
	return state, new(metadata.View).Apply(metadata.Diff(nil, state)), nil
}

// part is what a backup has of one shard: the offsets [Start, End).
type part struct {
	Shard      stream.ShardID
	Era        uint32
	Start, End uint64
	// Omission is why the backup lacks the shard's records from End on. It is empty if the part is complete.
	Omission string `json:"Gap,omitempty"`
	// Pins are the checksums of the newest chunks. They decide between chunks for the same offsets,
	// which differ if two copies of a cluster have written them at the same time.
	Pins []uint32 `json:",omitempty"`
	// Holes are the ranges that the cluster had lost, and for which the part has empty chunks. A part
	// without pins comes from an earlier release, which did not list them.
	Holes spans `json:",omitempty"`

	// Releases before 2.1 lack the other stored fields.
	PinEnds    []uint64 `json:",omitempty"` // the end of each pin's chunk
	PinnedFrom uint64   `json:",omitempty"` // a packed chunk that ends after this offset counts only if it is pinned
	Loose      spans    `json:",omitempty"` // the offsets that are in loose chunks
	Beyond     spans    `json:",omitempty"` // the offsets after End that the bucket has too
	Tip        tip      `json:",omitzero"`  // of the last chunk

	gone    bool   // the shard has vanished during the backup
	holeEnd uint64 // the cluster has lost the records from Start up to here, but the bucket has some
}

// records returns how many records the part has.
func (p *part) records() uint64 {
	n := p.End - p.Start
	for _, h := range p.Holes {
		n -= min(h.End, p.End) - min(h.Start, p.End) // a restore to a time moves the end
	}
	return n
}

func (p *part) dir(series string) string {
	return fmt.Sprintf("%s%d.%d/", streamDir(series, p.Shard.Stream), p.Shard.Number, p.Era)
}

// byStream groups parts by their stream.
func byStream(parts []*part) (groups [][]*part) {
	index := make(map[stream.StreamID]int)
	for _, p := range parts {
		i, found := index[p.Shard.Stream]
		if !found {
			i, index[p.Shard.Stream] = len(groups), len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], p)
	}
	return groups
}

// TimeOf returns the time of a backup, or the zero time for an invalid name. The backup has every
// record that was acknowledged before that time and had not expired.
func TimeOf(name string) time.Time {
	t, _ := time.Parse(nameLayout, name)
	return t
}

func (m *manifest) write(ctx context.Context, b bucket.Bucket, name string) error {
	var content bytes.Buffer
	z := gzip.NewWriter(&content)
	if err := cmp.Or(json.NewEncoder(z).Encode(m), z.Close()); err != nil {
		return err
	}
	if err := b.Put(ctx, manifestsDir+name, content.Bytes()); err != nil {
		return err
	}
	return b.Put(ctx, labelOf(m.Cluster, name), nil)
}

func labelOf(series, name string) string { return seriesDir + series + "/" + name }

var errCorrupt = errors.New("is corrupt")

// isLost reports whether an object can't be read, now or at a retry.
func isLost(err error) bool { return errors.Is(err, errCorrupt) || bucket.Refused(err) }

func readManifest(ctx context.Context, b bucket.Bucket, name string) (*manifest, error) {
	content, err := b.Get(ctx, manifestsDir+name)
	if err != nil {
		return nil, err
	}
	var m manifest
	z, err := gzip.NewReader(bytes.NewReader(content))
	if err == nil {
		content, err = io.ReadAll(z)
	}
	if err == nil {
		err = json.Unmarshal(content, &m)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s%s %w: %w; delete it, and use another backup", manifestsDir, name, errCorrupt, err)
	case m.Format > formatVersion:
		return nil, fmt.Errorf("a newer release wrote the backup %s: use that release", name)
	}
	if len(m.Runs) == 0 { // an earlier release wrote it
		for _, p := range m.Parts {
			p.Loose = p.Loose.with(p.Start, p.End)
		}
	}
	return &m, nil
}

// Progress counts the records of a running call. Other goroutines may read it. Bytes are as stored: in the
// log that a restore writes, and otherwise in the backup.
type Progress struct{ Done, Total, Bytes atomic.Int64 }

// each calls f for the items concurrently. It stops at the first error.
func each[T any](ctx context.Context, items []T, f func(context.Context, T) error) error {
	return eachUpTo(ctx, items, shardsAtOnce, f)
}

func eachUpTo[T any](ctx context.Context, items []T, limit int, f func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	parallel.Each(items, limit, func(_ int, item T) {
		if ctx.Err() == nil {
			if err := f(ctx, item); err != nil {
				cancel(err)
			}
		}
	})
	return context.Cause(ctx)
}
