package authn

import (
	"testing"

	"shardstream/gateway/access/sigv4"
)

func TestEverySignatureRefusalHasAnAnswer(t *testing.T) {
	for reason := sigv4.Missing; reason <= sigv4.KeyExpired; reason++ {
		if refusals[reason] == nil {
			t.Errorf("reason %d has no answer", reason)
		}
	}
	if len(refusals) != int(sigv4.KeyExpired) {
		t.Errorf("%d answers", len(refusals))
	}
}
