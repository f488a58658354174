package broker

import (
	"strings"
	"testing"

	"shardstream/stream"
)

func TestStartingBrokerGivesItsReason(t *testing.T) {
	err := new(Broker).admit(t.Context())
	if stream.ReasonOf(err) != stream.BrokerStarting {
		t.Errorf("%v has the reason %d", err, stream.ReasonOf(err))
	}
	if !strings.Contains(err.Error(), "this broker is starting") {
		t.Errorf("the commands of releases 1.0.0 and 1.1.0 do not recognise %q", err)
	}
}
