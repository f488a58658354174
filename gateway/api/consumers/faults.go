package consumers

import (
	"shardstream/gateway/api/operation/faults"
	"shardstream/gateway/kinesis"
)

// This file applies the injected faults that only a subscription has. Its reader applies the others.

// injectedThrottle returns the error with which a fault refuses the subscription, or nil.
func (s *subscription) injectedThrottle() *kinesis.Error {
	if s.c.Config.Faults.OfStream(s.t.Stream.Name).Strike(faults.Throttle) == "" {
		return nil
	}
	return s.rateExceeded()
}

// endIfInjected may end the event stream as its time limit does. It must follow an event, which tells the client where to resume.
// A throttle ends it too, because only the client's next call can get that error.
func (s *subscription) endIfInjected() {
	if s.c.Config.Faults.OfStream(s.t.Stream.Name).Strike(faults.Disconnect, faults.Throttle) != "" {
		s.cancel()
	}
}
