package controller

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	"shardstream/placement/ondemand"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file scales on-demand streams. Shard leaders report what clients write, package ondemand decides which shards to
// split or merge, and the controller proposes that.

// notePause is the smallest number of intervals between two commands that store the
// streams' demand peaks.
const notePause = 5

// ReportsPerInterval is how often brokers report their loads in each
// ondemand.Rules.Interval.
const ReportsPerInterval = 6

// scaler keeps the measured loads of on-demand streams, and decides which of them need more
// or fewer shards.
type scaler struct {
	rules ondemand.Rules

	mu         sync.Mutex                   // guards the fields below; nobody blocks while holding it
	histories  map[uint64]*ondemand.History // by stream id
	nextNoteMs int64                        // cluster's time before which no peaks are stored
	lastLookMs int64                        // metadata's time at the last call of look
}

func newScaler(rules ondemand.Rules) *scaler {
	return &scaler{rules: rules.WithDefaults(), histories: make(map[uint64]*ondemand.History)}
}

// addReport adds a node's report to the histories. A shard that the node leads and that is
// not in the report got no records.
func (s *scaler) addReport(state *metadata.State, report *pb.LoadReport, nowMs int64) {
	over := time.Duration(report.OverMs) * time.Millisecond
	if over <= 0 {
		return
	}
	got := make(map[stream.ShardID]*pb.ShardLoad, len(report.Loads))
	for _, l := range report.Loads {
		got[stream.ShardID{Stream: stream.StreamID(l.StreamId), Number: l.Shard}] = l
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, st := range state.Streams() {
		if !scalable(st) {
			continue
		}
		h := s.historyLocked(st)
		for _, shard := range state.Shards(st.Id) {
			if shard.State == pb.ShardState_SHARD_STATE_OPEN && metadata.LeaderNode(shard) == report.NodeId {
				l := got[metadata.ShardID(shard)]
				h.Measure(s.rules, shard.Number, ondemand.Written{Bytes: l.GetBytes(), Records: l.GetRecords(), Over: over}, nowMs)
			}
		}
	}
}

func scalable(s *pb.Stream) bool {
	return s.Mode == pb.StreamMode_STREAM_MODE_ON_DEMAND && !metadata.IsDeleted(s) && s.Mirror == nil
}

func (s *scaler) historyLocked(st *pb.Stream) *ondemand.History {
	h := s.histories[st.Id]
	if h == nil {
		h = ondemand.NewHistory(peaksOf(st))
		s.histories[st.Id] = h
	}
	return h
}

func peaksOf(st *pb.Stream) []ondemand.Peak {
	peaks := make([]ondemand.Peak, len(st.DemandPeaks))
	for i, p := range st.DemandPeaks {
		peaks[i] = ondemand.Peak{FromMs: p.FromMs, Demand: float64(p.Demand), Shards: int(p.Shards)}
	}
	return peaks
}

// newestPeak returns the newest peak that the metadata has for a stream, zero if it has
// none.
func newestPeak(st *pb.Stream) (newest ondemand.Peak) {
	if peaks := peaksOf(st); len(peaks) > 0 {
		newest = peaks[len(peaks)-1]
	}
	return newest
}

// look returns the reshards that are due, and the peaks that the metadata should store.
func (s *scaler) look(state *metadata.State, nowMs int64) (reshards []*pb.Reshard, notes *pb.NoteDemand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := state.Cluster().GetNowMs(); now < s.lastLookMs {
		// The cluster's time was ahead by mistake, and has been set back. The histories
		// have wrong times, so begin again with the peaks of the metadata, which were
		// corrected.
		clear(s.histories)
		s.nextNoteMs = 0
	}
	s.lastLookMs = state.Cluster().GetNowMs()
	noting := nowMs >= s.nextNoteMs
	room := math.MaxInt32
	if limit := int(state.Cluster().GetLimits().GetShards()); limit > 0 {
		room = limit - state.OpenShards()
	}
	tenantRoom := make(map[*pb.Quota]int)
	for _, q := range state.Cluster().GetQuotas() {
		_, used := state.QuotaUse(q)
		tenantRoom[q] = int(q.Shards) - used
	}
	for _, st := range s.measuredLocked(state) {
		h := s.histories[st.Id]
		if st.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE {
			need := ondemand.Need{Room: room, Even: st.AutoDistribution}
			q := state.QuotaOf(st.Name)
			if q.GetShards() > 0 {
				need.Room = min(room, tenantRoom[q])
			}
			if metadata.CommitmentInForce(state.Cluster(), nowMs) {
				need.WarmRate = int64(st.WarmMibps) << 20
			}
			plan := h.NextReshard(s.rules, openShards(state.Shards(st.Id)), need, nowMs)
			if re := reshardOf(st.Id, plan); re != nil {
				room -= len(plan.Splits)
				tenantRoom[q] -= len(plan.Splits)
				reshards = append(reshards, re)
			}
		}
		if !noting {
			continue
		}
		if peak, forget, due := h.DuePeak(s.rules, newestPeak(st), nowMs); due {
			if notes == nil {
				notes = &pb.NoteDemand{}
				s.nextNoteMs = nowMs + notePause*s.rules.Interval.Milliseconds()
			}
			notes.Notes = append(notes.Notes, &pb.DemandNote{
				StreamId: st.Id, ForgetBeforeMs: forget,
				Peak: &pb.DemandPeak{FromMs: peak.FromMs, Demand: uint64(math.Ceil(peak.Demand)), Shards: uint32(peak.Shards)},
			})
		}
	}
	return reshards, notes
}

// measuredLocked returns the on-demand streams that have a history, sorted by name. It drops all other histories.
func (s *scaler) measuredLocked(state *metadata.State) (streams []*pb.Stream) {
	for id := range s.histories {
		if st := state.Stream(id); st != nil && scalable(st) {
			streams = append(streams, st)
		} else {
			delete(s.histories, id)
		}
	}
	slices.SortFunc(streams, func(a, b *pb.Stream) int { return cmp.Compare(a.Name, b.Name) })
	return streams
}

func reshardOf(id uint64, plan ondemand.Plan) *pb.Reshard {
	if len(plan.Splits)+len(plan.Merges) == 0 {
		return nil
	}
	re := &pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_LIST, OnDemand: true, Splits: plan.Splits}
	for _, m := range plan.Merges {
		re.Merges = append(re.Merges, &pb.ShardPair{Low: m[0], High: m[1]})
	}
	return re
}

func openShards(shards []*pb.Shard) []ondemand.Shard {
	var open []ondemand.Shard
	for _, shard := range shards {
		if shard.State != pb.ShardState_SHARD_STATE_OPEN {
			continue
		}
		o := ondemand.Shard{Number: shard.Number, Keys: metadata.HashRange(shard)}
		if ancestor := splitAncestor(shards, shard, ondemand.Tries); ancestor != nil {
			o.Origin, o.HasOrigin = metadata.HashRange(ancestor), true
		}
		open = append(open, o)
	}
	return open
}

// splitAncestor returns the shard's ancestor n splits back. It returns nil if there were fewer
// splits, or a merge in between.
func splitAncestor(shards []*pb.Shard, shard *pb.Shard, n int) *pb.Shard {
	for range n {
		if len(shard.Parents) != 1 {
			return nil
		}
		i, found := metadata.ShardIndex(shards, shard.Parents[0])
		if !found {
			return nil
		}
		shard = shards[i]
	}
	return shard
}

// scale starts a goroutine that looks at the on-demand streams and proposes the reshards that are
// due. It does nothing if such a goroutine still runs or started recently.
func (c *controller) scale(ctx context.Context, now time.Time, state *metadata.State) {
	if c.scaling != nil || now.Before(c.nextScale) {
		return
	}
	c.nextScale = now.Add(c.scaler.rules.Interval / ReportsPerInterval)
	done := make(chan struct{})
	c.scaling = done
	c.tasks.Go(func() {
		defer close(done)
		reshards, notes := c.scaler.look(state, c.control.Clock.ClusterMs())
		if notes != nil {
			// If this proposal fails, the peaks become due again.
			_ = c.proposePlanned(ctx, &pb.Command{Op: &pb.Command_NoteDemand{NoteDemand: notes}})
		}
		for _, re := range reshards {
			c.reshardOnDemand(ctx, state.Stream(re.StreamId).GetName(), re)
		}
	})
}

func (c *controller) reshardOnDemand(ctx context.Context, name string, re *pb.Reshard) {
	proposing, cancel := context.WithTimeout(ctx, link.ProposeTimeout)
	defer cancel()
	result, err := c.control.Here.Propose(proposing, &pb.Command{Op: &pb.Command_Reshard{Reshard: re}})
	switch {
	case ctx.Err() != nil:
	case err != nil || result.Error != pb.ErrorKind_ERROR_KIND_NONE:
		c.cfg.Logger.Info("could not reshard an on-demand stream; the controller tries again", "stream", name, "error", err, "detail", result.GetDetail())
	default:
		c.cfg.Logger.Info("an on-demand stream follows its load", "stream", name, "splits", len(re.Splits), "merges", len(re.Merges))
	}
}

// ReportLoads receives the write loads of the on-demand shards that a node leads.
func (s *Service) ReportLoads(_ context.Context, report *pb.LoadReport) (*pb.LoadReportAnswer, error) {
	c, err := s.forReport("broker.ReportLoads", report)
	if err != nil {
		return nil, err
	}
	c.scaler.addReport(c.control.Meta.State(), report, c.control.Clock.ClusterMs())
	return &pb.LoadReportAnswer{}, nil
}
