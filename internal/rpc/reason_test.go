package rpc

import (
	"errors"
	"fmt"
	"testing"

	"shardstream/stream"
)

func TestReasonSurvivesACall(t *testing.T) {
	cause := stream.Errorf(stream.Unavailable, "broker", "any text")
	sent := ToStatus(stream.WithReason(cause, stream.ChunkLost))
	for name, err := range map[string]error{
		"a status":           sent,
		"a wrapped status":   fmt.Errorf("read: %w", sent),
		"a converted status": FromStatus("read", sent),
		"a forwarded status": ToStatus(FromStatus("read", sent)),
	} {
		if ReasonOf(err) != stream.ChunkLost || KindOf(err) != stream.Unavailable {
			t.Errorf("%s has the reason %d and the kind %v", name, ReasonOf(err), KindOf(err))
		}
	}
	if got, want := sent.Error(), ToStatus(cause).Error(); got != want {
		t.Errorf("the reason changes the text to %q, want %q", got, want)
	}
	for _, err := range []error{nil, errors.New("any text"), ToStatus(cause)} {
		if reason := ReasonOf(err); reason != 0 {
			t.Errorf("%v has the reason %d", err, reason)
		}
	}
}
