package broker

import (
	"testing"

	"shardstream/stream"
)

func TestStartingBrokerGivesItsReason(t *testing.T) {
	err := new(Broker).admit(t.Context())
	if stream.ReasonOf(err) != stream.BrokerStarting {
		t.Errorf("%v has the reason %d", err, stream.ReasonOf(err))
	}
}
