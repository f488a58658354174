package broker

import (
	"bytes"
	"slices"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/api/access"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file streams the metadata to gateways, which cache it.

const (
	// heartbeat is the interval between a watch's heartbeat events. It must stay well below the
	// silence after which a gateway switches to another broker (metacache.Config.Silence).
	heartbeat = 100 * time.Millisecond
	// leaderlessAfter is how long the raft leader may be silent before watchers learn that this
	// broker may be cut off. Most elections of a raft leader take less time. Watchers then switch
	// to another broker and reread all metadata.
	leaderlessAfter = 1200 * time.Millisecond
)

// lastEvents is how many events a watch still sends once the broker stops. These events suffice for
// the new leaders of about 5,000 shards. More events would keep a gateway reading for seconds, and
// the stop must not wait so long.
const lastEvents = 2

// WatchMetadata sends all metadata, then each change, and heartbeats between them. Each
// event has the cluster's time, and shows whether this broker may be cut off.
func (s *clusterService) WatchMetadata(req *pb.WatchMetadataRequest, out grpc.ServerStreamingServer[pb.MetadataEvent]) error {
	ctx := out.Context()
	defer s.older.track(ctx, req)()
	ticker := time.NewTicker(heartbeat)
	defer ticker.Stop()
	w := &metadataWatch{
		service: s, req: req, out: out,
		withKeys:   req.GetWithSessionKeys() && s.mayHaveSessionKeys(ctx),
		eventsLeft: lastEvents,
	}
	stopping := false
	for {
		state, changed := s.meta.Watch()
		if err := w.sendChanges(state); err != nil {
			return err
		}
		if stopping {
			return errWatchEnds()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.stopped:
			stopping = true // but first send any pending change
		case <-changed:
		case <-ticker.C:
			if err := w.send(state, &pb.MetadataEvent{Index: state.Index()}); err != nil {
				return err
			}
		}
	}
}

// metadataWatch is the state of one call of WatchMetadata.
type metadataWatch struct {
	service  *clusterService
	req      *pb.WatchMetadataRequest
	out      grpc.ServerStreamingServer[pb.MetadataEvent]
	withKeys bool // the watcher has asked for session keys, and may have them

	sentState   *metadata.State // what the watcher has; nil at first
	sentSecrets [][]byte        // the secrets of the last session keys
	eventsLeft  int             // counts down from lastEvents once the broker stops
}

// sendChanges sends the events that bring the watcher to a state.
func (w *metadataWatch) sendChanges(state *metadata.State) error {
	if state == w.sentState {
		return nil
	}
	if err := refuseOldGateway(w.req, state); err != nil {
		return err
	}
	for _, e := range metadata.WatchDiff(w.req, w.sentState, state) {
		if wait.IsClosed(w.service.stopped) {
			if w.eventsLeft == 0 {
				return errWatchEnds()
			}
			w.eventsLeft--
		}
		if err := w.send(state, e); err != nil {
			return err
		}
	}
	w.sentState = state
	return nil
}

// send completes an event, redacts what the watcher may not read, and sends it.
func (w *metadataWatch) send(state *metadata.State, e *pb.MetadataEvent) error {
	s := w.service
	secrets := s.sessionSecrets(state)
	if w.withKeys && !slices.EqualFunc(secrets, w.sentSecrets, bytes.Equal) {
		e.SessionKeys = sessionKeys(secrets)
		w.sentSecrets = secrets
	}
	if !access.MayRead(w.out.Context()) {
		access.WithholdInEvent(e)
	}
	e.ClusterMs = s.control.Clock.ClusterMs()
	e.Leaderless = s.leaderless()
	return w.out.Send(e)
}

func errWatchEnds() error {
	return stream.Errorf(stream.Unavailable, "broker.WatchMetadata", "this broker is stopping")
}

func (s *clusterService) leaderless() bool {
	return s.session != nil && s.session.SinceResponse() > leaderlessAfter
}
