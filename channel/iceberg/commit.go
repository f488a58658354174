package iceberg

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"time"

	"shardstream/channel/iceberg/catalog"
	"shardstream/channel/iceberg/manifest"
	pb "shardstream/proto/shardstream/v1"
)

const (
	maxTries    = 10 // commits of one attempt
	maxFailures = 3  // of those, the ones that fail for another reason than a conflict

	cleanUpTimeout = 30 * time.Second
)

// mark is the value of the table property that names the last committed round (D6).
type mark struct {
	round    uint64
	snapshot int64
	plan     uint64 // a hash of the round's ranges
	totals   *pb.ChannelTotals
}

const markFormat = "%d/%d/%x/%d/%d/%d/%d/%d"

func (m *mark) String() string {
	t := m.totals
	return fmt.Sprintf(markFormat, m.round, m.snapshot, m.plan, t.Records, t.BytesIn, t.BytesOut, t.DeadLetters, t.Expired)
}

func parseMark(text string) (*mark, error) {
	t := new(pb.ChannelTotals)
	m := &mark{totals: t}
	_, err := fmt.Sscanf(text, markFormat, &m.round, &m.snapshot, &m.plan, &t.Records, &t.BytesIn, &t.BytesOut, &t.DeadLetters, &t.Expired)
	return m, err
}

func hashPlan(plan *pb.ChannelRound) uint64 {
	h := sha256.New()
	for _, r := range plan.GetRanges() {
		fmt.Fprintln(h, r.GetShard(), r.GetStart(), r.GetEnd(), r.GetFirstMs(), r.GetRecoveries())
	}
	return binary.BigEndian.Uint64(h.Sum(nil))
}

// markProperty has the cluster's id, because two restores of one backup use the same numbers for their rounds.
func (s *sink) markProperty(cluster string) string {
	return "shardstream.commit." + s.Channel.GetId() + "." + cluster
}

// committed returns the round's mark if the table has the round, and nil if the table lacks it.
func (a *attempt) committed() (*mark, error) {
	if a.table == nil {
		return nil, nil
	}
	key := a.markProperty(a.round.Cluster)
	if text, ok := a.table.Properties[key]; ok {
		switch m, err := parseMark(text); {
		case err != nil:
			return nil, fmt.Errorf("the property %s of %s is invalid; restore its value from the summary of the channel's last snapshot", key, a.name())
		case m.round == a.round.Number && m.plan == hashPlan(a.round.Plan):
			return m, nil
		case m.round >= a.round.Number:
			// If a later round has overtaken this attempt, the round has finished, and nobody sees the error.
			// Otherwise success would skip records.
			return nil, fmt.Errorf("%s has round %d already, and the channel is at another round %d; if the cluster's disks were set back, remove the table property %s",
				a.name(), m.round, a.round.Number, key)
		}
	}
	return nil, nil
}

// try is one commit request, with the metadata files that only it names.
type try struct {
	snapshot catalog.Snapshot
	paths    []string
	expired  []catalog.Snapshot
}

// commit adds the uploaded files to the table, unless another attempt has committed the round.
func (a *attempt) commit(ctx context.Context) (done *mark, err error) {
	var tries []*try
	uncertain := false // whether a try may be in the table, now or later
	defer func() {
		if done != nil || !uncertain {
			a.cleanUp(ctx, tries, done)
		}
	}()
	var failure error
	for failures := 0; ; {
		if done, err = a.committed(); done != nil || err != nil {
			return done, err
		}
		if len(tries) == maxTries || failures == maxFailures {
			return nil, failure
		}
		// Only the first try merges and expires, so that neither can keep records out of the table.
		t := new(try)
		tries = append(tries, t)
		if failure = a.prepare(ctx, t, len(tries) == 1); failure == nil {
			var after *catalog.Table
			if after, failure = a.send(ctx, t); failure == nil {
				uncertain, a.table = true, after
				return a.mark(t), nil
			}
			// Even a conflict proves nothing: a proxy may have repeated a request that succeeded.
			status := catalog.Status(failure)
			uncertain = uncertain || status != http.StatusUnauthorized && status != http.StatusForbidden
		}
		if catalog.Status(failure) != http.StatusConflict {
			failures++
		}
		if err := a.load(ctx); err != nil {
			return nil, err
		}
	}
}

func (a *attempt) mark(t *try) *mark {
	return &mark{a.round.Number, t.snapshot.ID, hashPlan(a.round.Plan), a.totals}
}

// prepare uploads the manifests and the manifest list of a snapshot that follows the table's head.
func (a *attempt) prepare(ctx context.Context, t *try, maintain bool) error {
	layout, err := a.layout()
	if err != nil {
		return err
	}
	id := manifest.Snapshot{ID: 1 + rand.Int64N(math.MaxInt64), Sequence: a.table.LastSequence + 1}
	t.snapshot = catalog.Snapshot{
		ID: id.ID, Sequence: id.Sequence, SchemaID: layout.SchemaID, ManifestList: a.path("/metadata/%slist-%d.avro", a.ownPrefix(), id.ID),
		TimestampMs: max(time.Now().UnixMilli(), a.table.UpdatedMs), // catalogs refuse a history that goes back in time
	}
	var old []manifest.Manifest
	head := a.table.Head()
	if head != nil {
		t.snapshot.Parent = &head.ID
		if old, err = a.store.list(ctx, head.ManifestList); err != nil {
			return err
		}
	}
	t.snapshot.Summary = a.summary(t, head)
	// Entries take much memory, so a round with very many files gets several manifests.
	var added []manifest.Manifest
	for files := range slices.Chunk(a.files, fullManifest) {
		var entries []manifest.Entry
		for _, f := range files {
			entries = append(entries, layout.Added(id, f))
		}
		if maintain && len(added) == 0 {
			if entries, old, err = a.merge(ctx, layout, entries, old); err != nil {
				return err
			}
			t.expired = a.expirable(a.table, t.snapshot.TimestampMs)
		}
		path := a.path("/metadata/%smanifest-%d-%d.avro", a.ownPrefix(), id.ID, len(added))
		t.paths = append(t.paths, path)
		content, item, err := layout.Write(path, id, entries)
		if err == nil {
			err = a.store.put(ctx, path, content)
		}
		if err != nil {
			return err
		}
		added = append(added, item)
	}
	t.paths = append(t.paths, t.snapshot.ManifestList)
	content, err := manifest.WriteList(id, t.snapshot.Parent, append(added, old...))
	if err != nil {
		return err
	}
	return a.store.put(ctx, t.snapshot.ManifestList, content)
}

// summary returns the figures that query planners read, and the mark for people.
func (a *attempt) summary(t *try, parent *catalog.Snapshot) map[string]string {
	summary := map[string]string{"operation": "append", a.markProperty(a.round.Cluster): a.mark(t).String()}
	for name, added := range map[string]uint64{
		"data-files": uint64(len(a.files)), "records": a.totals.Records, "files-size": a.totals.BytesOut,
		"delete-files": 0, "position-deletes": 0, "equality-deletes": 0,
	} {
		if added > 0 {
			summary["added-"+name] = fmt.Sprint(added)
		}
		if parent == nil {
			summary["total-"+name] = fmt.Sprint(added)
		} else if before, err := strconv.ParseUint(parent.Summary["total-"+name], 10, 64); err == nil {
			summary["total-"+name] = fmt.Sprint(before + added)
		}
	}
	return summary
}

func (a *attempt) send(ctx context.Context, t *try) (*catalog.Table, error) {
	var remove []int64
	for _, s := range t.expired {
		remove = append(remove, s.ID)
	}
	return a.client.Append(ctx, a.table, t.snapshot, map[string]string{a.markProperty(a.round.Cluster): a.mark(t).String()}, remove)
}

// cleanUp deletes the attempt's files that the table will never have. done is nil if no try can succeed.
func (a *attempt) cleanUp(ctx context.Context, tries []*try, done *mark) {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	var unused []string
	data, inTable := a.dataPaths(), byID(a.table)
	for _, t := range tries {
		if done != nil && t.snapshot.ID == done.snapshot || inTable[t.snapshot.ID] != nil {
			data, unused = nil, append(unused, a.unusedAfterExpiry(ctx, t.expired)...)
		} else {
			unused = append(unused, t.paths...)
		}
	}
	a.store.delete(ctx, append(unused, data...))
}
