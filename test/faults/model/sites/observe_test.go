package sites

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
)

// This file finds out which records the sites have, and waits for their background work.

// summary has the fields of a stream in the console API.
type summary struct {
	ID                 uint64
	Name, Status       string
	MaxBytes, FencedMs int64
	Protected          bool
}

// mirrorStatus has the fields of a mirror in the console API.
type mirrorStatus struct {
	Stream, Broken, Error  string
	CaughtUpMs, ComparedMs int64
	AcceptedLosses         []string
}

func (s *observedSite) mirrors() (map[string]*mirrorStatus, error) {
	var list struct{ Mirrors []*mirrorStatus }
	err := s.get("mirrors", &list)
	byName := map[string]*mirrorStatus{}
	for _, m := range list.Mirrors {
		byName[m.Stream] = m
	}
	return byName, err
}

// observe updates the site's streams and their readable records.
func (s *observedSite) observe() error {
	var list struct{ Streams []summary }
	if err := s.get("streams", &list); err != nil {
		return err
	}
	mirrors, err := s.mirrors()
	if err != nil {
		return err
	}
	s.live = map[string]*stream{}
	for _, listed := range list.Streams {
		if listed.Status != "ACTIVE" {
			return fmt.Errorf("%s at %s is %s", listed.Name, s.name, listed.Status)
		}
		if s.all[listed.ID] == nil {
			s.all[listed.ID] = newStream(s)
		}
		current := s.all[listed.ID]
		current.summary, current.mirror = listed, mirrors[listed.Name]
		s.live[listed.Name] = current
		if err := errors.Join(current.read(), current.readPolicy()); err != nil {
			return err
		}
	}
	return nil
}

func (s *observedSite) forgetReads() {
	for _, each := range s.all {
		clear(each.reads)
	}
}

func (s *stream) read() error {
	listed, err := s.site.Client().ListShards(s.site.t.Context(), &kinesis.ListShardsInput{StreamName: &s.Name})
	if err != nil {
		return err
	}
	s.readable = recordSet{}
	for _, shard := range listed.Shards {
		reads, err := s.readShard(*shard.ShardId)
		if err != nil {
			return err
		}
		s.reads[*shard.ShardId] = reads
		for _, r := range reads {
			s.readable[idOf([]byte(r.Value))] = true
		}
	}
	return nil
}

// readShard returns a shard's records. To save CPU time, it reads only the oldest record and those that it has not seen yet.
func (s *stream) readShard(shard string) ([]history.Read, error) {
	ctx, api := s.site.t.Context(), s.site.Client()
	from := &kinesis.GetShardIteratorInput{StreamName: &s.Name, ShardId: &shard, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
	iterator, err := api.GetShardIterator(ctx, from)
	if err != nil {
		return nil, err
	}
	oldest, err := api.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator.ShardIterator, Limit: new(int32(1))})
	if err != nil {
		return nil, err
	}
	seen := s.reads[shard]
	start := slices.IndexFunc(seen, func(r history.Read) bool {
		return len(oldest.Records) > 0 && r.SequenceNumber == *oldest.Records[0].SequenceNumber
	})
	if start < 0 {
		return history.ReadShard(ctx, api, from)
	}
	from.ShardIteratorType, from.StartingSequenceNumber = types.ShardIteratorTypeAtSequenceNumber, &seen[len(seen)-1].SequenceNumber
	newest, err := history.ReadShard(ctx, api, from)
	return slices.Concat(seen[start:len(seen)-1], newest), err
}

// source returns the stream that s can copy from now, or nil.
func (s *stream) source() *stream {
	if s.mirror == nil || s.mirror.Broken != "" || s.site.peer.isLost {
		return nil
	}
	return s.site.peer.live[s.Name]
}

// reachable returns the streams that clients can read.
func (w *world) reachable() (streams []*stream) {
	for _, s := range w.sites {
		for _, name := range streamNames {
			if !s.isLost && s.live[name] != nil {
				streams = append(streams, s.live[name])
			}
		}
	}
	return streams
}

func (w *world) observe() {
	for _, s := range w.sites {
		if !s.isLost {
			await(w.t, s.observe)
		}
	}
}

// settle observes the sites once the mirrors and the size limits have done their work.
func (w *world) settle() {
	began := time.Now()
	w.observe()
	for _, s := range w.reachable() {
		s.awaitCopy(began)
	}
	for _, s := range w.reachable() {
		s.awaitTrim()
	}
}

// awaitCopy waits until a mirror has its source's records, claims to have them, or is broken.
func (s *stream) awaitCopy(since time.Time) {
	isDone := func() bool {
		return s.source() == nil || s.mirror.CaughtUpMs > since.UnixMilli() || len(s.source().readable.without(s.readable, s.covered)) == 0
	}
	await(s.site.t, func() error {
		if isDone() {
			return nil
		}
		if err := s.site.observe(); err != nil || isDone() {
			return err
		}
		return fmt.Errorf("the mirror at %s does not catch up: %+v", s.site.name, s.mirror)
	})
}

// awaitTrim gives a size limit some time to act, so that a deletion shows in the step that has caused it. A mirror may stay above
// its limit, so the wait can end without a trim. If the trim comes later, a later audit judges it.
func (s *stream) awaitTrim() {
	const maxPolls = 12
	if s.MaxBytes == 0 {
		return
	}
	var sizes struct {
		Streams map[string]struct{ Bytes int64 }
	}
	polls := 0
	await(s.site.t, func() error {
		if err := s.site.get("stream-sizes?fresh=1&stream="+s.Name, &sizes); err != nil {
			return err
		}
		polls++
		size := sizes.Streams[s.Name].Bytes
		if size > s.MaxBytes && size != s.settledBytes && polls < maxPolls {
			return fmt.Errorf("%s at %s has %d bytes", s.Name, s.site.name, size)
		}
		s.settledBytes = size
		return s.read()
	})
}

// awaitComparison waits until a mirror has compared its settings with those of its source, or reports why it can't.
func (s *observedSite) awaitComparison(name string, since time.Time) {
	await(s.t, func() error {
		mirrors, err := s.mirrors()
		if m := mirrors[name]; m != nil && m.Broken == "" && m.Error == "" && m.ComparedMs < since.UnixMilli() {
			return fmt.Errorf("the mirror at %s has no new comparison: %+v", s.name, m)
		}
		return err
	})
}
