package consumers

import (
	"errors"

	"shardstream/stream"
)

// checkStall implements transport.Events.CheckStall.
func (s *subscription) checkStall() error {
	_, gone := s.look()
	switch {
	case s.c.Draining.Err() != nil:
		return errors.New("the gateway is shutting down")
	case s.ctx.Err() != nil:
		return errors.New("the subscription has ended")
	case gone != nil:
		return errors.New("the stream, shard or consumer no longer exists")
	case !s.isAuthorized():
		return errors.New("the client has lost its permission")
	case s.hold.IsContended(), s.c.ReadMemory.Feeds.Waiting() > 0:
		return errors.New("other subscriptions are waiting for memory")
	}
	return nil
}

func (s *subscription) reportDisconnect(reason error) {
	s.metrics.Disconnects.Inc()
	s.c.Log.Warn("disconnected a subscriber that was not reading its events", "reason", reason,
		"stream", s.t.Stream.Name, "shard", stream.ShardName(s.t.Shard.Number), "consumer", s.consumer.Name, "client", s.c.From)
}
