package copier

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/internal/lazy"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A lease table can have the checkpoints of several streams. One mirror copies it, and waits for the mirrors of the others.

const (
	othersEvery        = time.Second // the time between two reads of the other mirrors' statuses
	maxTableUnmirrored = 100
)

// validStreamName keeps other text of the source out of the status (I31).
var validStreamName = lazy.Regexp(`^[a-zA-Z0-9_.-]{1,128}$`)

// sourceName returns the name of a mirror's source, which the mirror may have as an ARN.
func sourceName(m *pb.Mirror) string { return m.Source[strings.LastIndexByte(m.Source, '/')+1:] }

// findOthers returns a role's mirrors of the source's streams with these sorted names, and the names that have
// neither a mirror nor a promoted stream.
func findOthers(view *metadata.View, role string, names []string) (mirrors []*metadata.Stream, unmirrored []string) {
	found := make(map[string]bool)
	for v := range view.Mirrors {
		name := sourceName(v.Mirror)
		if _, isNamed := slices.BinarySearch(names, name); !isNamed || v.Mirror.RoleArn != role {
			continue
		}
		found[name] = true
		if !v.Mirror.Promoting {
			mirrors = append(mirrors, v)
		}
	}
	for _, name := range names {
		if !found[name] && !isFormerMirror(view.StreamByName(name)) && validStreamName().MatchString(name) && len(unmirrored) < maxTableUnmirrored {
			unmirrored = append(unmirrored, name)
		}
	}
	slices.SortFunc(mirrors, func(a, b *metadata.Stream) int { return strings.Compare(a.Name, b.Name) })
	return mirrors, unmirrored
}

func isFormerMirror(v *metadata.Stream) bool {
	return v != nil && v.Mirror == nil && slices.ContainsFunc(v.Shards, (*pb.Shard).GetMirrored)
}

// awaitOthers waits until the mirrors of other streams have all that their sources had at a time (M5). It returns the
// streams that have no mirror.
func (m *mirror) awaitOthers(ctx context.Context, names []string, scannedMs int64) (unmirrored []string, _ error) {
	for {
		others, unmirrored := findOthers(m.cfg.Metadata.Load(), m.stored.RoleArn, names)
		complete, err := m.areComplete(ctx, others, scannedMs)
		if complete || err != nil {
			return unmirrored, err
		}
		if err := wait.For(ctx, othersEvery); err != nil {
			return nil, err
		}
	}
}

// areComplete fails for a mirror that lacks records and has stopped.
func (m *mirror) areComplete(ctx context.Context, others []*metadata.Stream, scannedMs int64) (bool, error) {
	if len(others) == 0 {
		return true, nil
	}
	saved, err := mirrorstate.Store(m.cfg.Store).Mirrors(ctx)
	if err != nil {
		return false, redact.InCluster("cannot read the status of its other streams", err)
	}
	complete := true
	for _, v := range others {
		completeMs := saved[v.Mirror.Id].GetCompleteMs()
		switch {
		case completeMs > scannedMs && completeMs <= m.cfg.NowMs()+AheadMs: // a later time is from before the cluster time was turned back
		case v.Mirror.Broken != "":
			return false, redact.InCluster("it has checkpoints for another stream", fmt.Errorf("the mirror %s is broken", v.Name))
		default:
			complete = false
		}
	}
	return complete, nil
}
