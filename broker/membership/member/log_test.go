package member

import (
	"log"
	"log/slog"
	"strings"
	"testing"
)

func TestAdviceForConnectionWithWrongKey(t *testing.T) {
	var out strings.Builder
	log.New(newTranslator(slog.New(slog.NewTextHandler(&out, nil))), "", 0).
		Print("[ERR] memberlist: failed to receive: no installed keys could decrypt the message")
	if !strings.Contains(out.String(), "the same gossip key") {
		t.Errorf("the advice does not name the key: %s", &out)
	}
}
