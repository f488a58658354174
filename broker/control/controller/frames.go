package controller

import (
	"context"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A frame is one numbered write of a broker's journal. This file proposes NoteFrames, the controller's periodic command.

// NoteEvery is how often the controller writes to the metadata which journal frames the
// brokers have made durable.
const NoteEvery = 10 * time.Second

// frameKeeper tracks the newest durable journal frame of each broker. The metadata stores these
// numbers. If a broker then starts with fewer frames, its disk was restored from a backup (I18).
type frameKeeper struct {
	latest map[string]*pb.FrameNote // the newest frame of each node
	next   time.Time                // take returns nil before this time
}

func (k *frameKeeper) update(node string, incarnation, frame uint64) {
	if frame == 0 {
		return
	}
	if k.latest == nil {
		k.latest = make(map[string]*pb.FrameNote)
	}
	k.latest[node] = &pb.FrameNote{NodeId: node, Incarnation: incarnation, Frame: frame}
}

// take returns the frames that the metadata lacks, at most once per NoteEvery. Otherwise it returns nil.
func (k *frameKeeper) take(now time.Time, state *metadata.State) *pb.NoteFrames {
	if now.Before(k.next) {
		return nil
	}
	k.next = now.Add(NoteEvery)
	c := &pb.NoteFrames{}
	for _, b := range state.Brokers() {
		if n := k.latest[b.NodeId]; n != nil && n.Incarnation == b.Incarnation && n.Frame > b.NotedFrame {
			c.Notes = append(c.Notes, n)
		}
	}
	if len(c.Notes) == 0 {
		return nil
	}
	return c
}

const (
	// refreshEvery is how old the metadata's time may get before the controller refreshes it. After
	// metadata.MaxStep without a command, the time counts as a gap; the margin allows for an election.
	refreshEvery = metadata.MaxStep * 2 / 3
	// refreshPause is the shortest time between two refreshes.
	refreshPause = time.Second
	// SampleEvery is the longest time between two NoteFrames in a cluster of several brokers. Brokers
	// compare their metadata after each of these commands (raftfsm.Sample).
	SampleEvery = 20 * time.Second
)

// timeIsDue reports whether the metadata's time needs a refresh: it is old, or it was ahead
// by mistake.
func (c *controller) timeIsDue(now time.Time, state *metadata.State) bool {
	ahead := time.Duration(c.control.Clock.AgreedMs()-state.Cluster().GetNowMs()) * time.Millisecond
	wrong := ahead >= refreshEvery || ahead < -metadata.TimeSlack
	return wrong && now.Sub(c.refreshedAt) >= refreshPause
}

// noteFrames stores the brokers' durable frames in the metadata if that is due. The same command,
// possibly without frames, refreshes the metadata's time and makes the brokers take a sample.
func (c *controller) noteFrames(ctx context.Context, now time.Time, state *metadata.State) {
	c.mu.Lock()
	notes := c.frames.take(now, state)
	c.mu.Unlock()
	if notes == nil {
		sampleIsDue := len(state.Brokers()) > 1 && now.Sub(c.notedAt) >= SampleEvery
		if !sampleIsDue && !c.timeIsDue(now, state) {
			return
		}
		notes = &pb.NoteFrames{}
		c.refreshedAt = now
	}
	c.notedAt = now
	c.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, link.ProposeTimeout)
		defer cancel()
		// If this proposal fails, the next NoteFrames stores newer frames.
		_, _ = c.control.Here.Propose(ctx, &pb.Command{Op: &pb.Command_NoteFrames{NoteFrames: notes}})
	})
}
