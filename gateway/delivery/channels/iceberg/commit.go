package iceberg

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/gateway/delivery/channels/iceberg/manifest"
	pb "shardstream/proto/shardstream/v1"
)

// This file commits a round's files to the table exactly once. The same request sets a marker, a table property that names
// the round, from which any later attempt learns that the round is done.

const (
	maxTries    = 10 // commits of one attempt
	maxFailures = 3  // of those, the ones that fail for another reason than a conflict

	cleanUpTimeout = 30 * time.Second
)

// marker is the value of the table property that names the last committed round (D6).
type marker struct {
	*pb.ChannelMark
	snapshot int64
	ranges   uint64 // their hash
	totals   *pb.ChannelTotals
}

// markerFormat has these values: round, snapshot id, hash of the ranges, the totals Records, BytesIn, BytesOut, DeadLetters and
// Expired, the marker's sequence, plan id, and the totals UnknownFields and Retried. Older releases read and write only the
// first shortMarker or planMarker values, so new values must go to the end. A short marker has no plan id, and matches any plan
// with the same round and ranges.
const (
	markerFormat = "%d/%d/%x/%d/%d/%d/%d/%d/%d/%x/%d/%d"
	shortMarker  = 8
	planMarker   = 10
)

func (m *marker) String() string {
	t := m.totals
	return fmt.Sprintf(markerFormat, m.Round, m.snapshot, m.ranges, t.Records, t.BytesIn, t.BytesOut, t.DeadLetters, t.Expired, m.Sequence, m.Plan, t.UnknownFields, t.Retried)
}

// parseMarker returns nil if the text is invalid. A short marker has the sequence 0.
func parseMarker(cluster, text string) *marker {
	t := new(pb.ChannelTotals)
	m := &marker{ChannelMark: &pb.ChannelMark{Cluster: cluster}, totals: t}
	n, _ := fmt.Sscanf(text, markerFormat, &m.Round, &m.snapshot, &m.ranges, &t.Records, &t.BytesIn, &t.BytesOut, &t.DeadLetters, &t.Expired, &m.Sequence, &m.Plan, &t.UnknownFields, &t.Retried)
	if n == shortMarker {
		m.Plan = m.ranges
	} else if n < planMarker {
		return nil
	}
	return m
}

// markerProperty has the cluster's id, because two restores of one backup use the same numbers for their rounds.
func (s *sink) markerProperty(cluster string) string {
	return "shardstream.commit." + s.Channel.GetId() + "." + cluster
}

// committed returns the round's marker if the table has the round. Otherwise it returns nil, and sets a.next.
func (a *attempt) committed(ctx context.Context) (_ *marker, err error) {
	table, key, ranges := cmp.Or(a.table, new(catalog.Table)), a.markerProperty(a.round.Cluster), delivery.HashRanges(a.round.Plan)
	texts := []string{table.Properties[key]}
	for _, s := range table.Snapshots { // a copy of the cluster may have overwritten the property
		texts = append(texts, s.Summary[key])
	}
	for _, text := range texts {
		if m := parseMarker(a.round.Cluster, text); m != nil && m.Round == a.round.Number && m.ranges == ranges && (m.Sequence == 0 || m.Plan == a.round.PlanID()) {
			return m, nil
		}
	}
	var found []*pb.ChannelMark
	for name, text := range table.Properties {
		if cluster, ok := strings.CutPrefix(name, a.markerProperty("")); ok {
			if m := parseMarker(cluster, text); m != nil {
				found = append(found, m.ChannelMark)
			} else if name == key {
				return nil, fmt.Errorf("the property %s of %s is invalid; restore its value from the summary of the channel's last snapshot", key, a.name())
			}
		}
	}
	a.next, err = a.round.Inspect(ctx, found, a.name(), "remove the table properties that begin with "+a.markerProperty(""))
	return nil, err
}

// try is one commit request, with the metadata files that only it names.
type try struct {
	snapshot catalog.Snapshot
	paths    []string
	expired  []catalog.Snapshot
}

// commit adds the uploaded files to the table, unless another attempt has committed the round. It returns the round's marker.
//
// A request that has failed may still have taken effect, or may do so later. So after each failure, commit reloads the table
// and looks for the marker before it tries again. It deletes unused files only if the marker shows which snapshot has won, or
// if the catalog has certainly refused each request. Otherwise the files stay, because the table may come to need them.
func (a *attempt) commit(ctx context.Context) (done *marker, err error) {
	var tries []*try
	uncertain := false // whether a try may be in the table, now or later
	defer func() {
		if done != nil || !uncertain {
			a.cleanUp(ctx, tries, done)
		}
	}()
	var failure error
	for failures := 0; ; {
		if done, err = a.committed(ctx); done != nil || err != nil {
			return done, err
		}
		if len(tries) == maxTries || failures == maxFailures {
			return nil, failure
		}
		// Only the first try merges and expires, so that neither can keep records out of the table.
		t := new(try)
		tries = append(tries, t)
		before, refused := uncertain, false
		if failure = a.prepare(ctx, t, len(tries) == 1); failure == nil {
			var after *catalog.Table
			uncertain = true
			if after, failure = a.send(ctx, t); failure == nil {
				a.table = after
				return a.marker(t), nil
			}
			refused = catalog.Refused(failure)
		}
		if catalog.Status(failure) != http.StatusConflict {
			failures++
		}
		sequence := a.table.LastSequence
		if err := a.load(ctx); err != nil {
			return nil, err
		}
		// A refusal alone proves nothing, because a proxy may have repeated a request that succeeded. The try has certainly
		// failed only if the table has no new snapshot.
		if refused && a.table.LastSequence == sequence {
			uncertain = before
		}
	}
}

func (a *attempt) marker(t *try) *marker {
	return &marker{a.next, t.snapshot.ID, delivery.HashRanges(a.round.Plan), a.totals}
}

// prepare uploads the manifests and the manifest list of a snapshot that follows the table's head. If maintain is set, the
// snapshot also merges small manifests, and the try expires old snapshots.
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

// summary returns the figures that query planners read, and the marker for people.
func (a *attempt) summary(t *try, parent *catalog.Snapshot) map[string]string {
	summary := map[string]string{"operation": "append", a.markerProperty(a.round.Cluster): a.marker(t).String()}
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
	properties := map[string]string{a.markerProperty(a.round.Cluster): a.marker(t).String()}
	if ids := a.idsToSave(); ids != "" {
		properties[idsProperty] = ids
	}
	return a.client.Append(ctx, a.table, t.snapshot, properties, remove)
}

// cleanUp deletes the attempt's files that the table will never have. done is nil if no try can succeed.
func (a *attempt) cleanUp(ctx context.Context, tries []*try, done *marker) {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	var unused []string
	data, inTable := a.dataPaths(), byID(a.table)
	for _, t := range tries {
		isCommitted := (done != nil && t.snapshot.ID == done.snapshot) || inTable[t.snapshot.ID] != nil
		if isCommitted {
			data, unused = nil, append(unused, a.unusedAfterExpiry(ctx, t.expired)...)
		} else {
			unused = append(unused, t.paths...)
		}
	}
	a.store.delete(ctx, append(unused, data...))
}
