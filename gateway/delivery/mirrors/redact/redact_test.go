package redact

import (
	"errors"
	"fmt"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

// expectShown checks what a restricted caller sees of a saved error, for the mirror and for a table.
func expectShown(t *testing.T, text, publicText, want string) {
	t.Helper()
	status := &pb.MirrorStatus{
		Gateway: "host-7",
		Error:   &pb.MirrorError{Text: text, PublicText: publicText},
		Tables:  map[string]*pb.MirrorTable{"failing": {Error: &pb.MirrorError{Text: text, PublicText: publicText}}, "working": {}},
	}
	Status(status)
	if status.Error.Text != want || status.Tables["failing"].Error.Text != want || status.Gateway != "a gateway" {
		t.Errorf("%q is shown as %v, want the text %q", text, status, want)
	}
}

func TestErrorsAreRedactedByDefault(t *testing.T) {
	private := errors.New("node-7 is down")
	public := Public(errors.New("the source is down"))
	for _, c := range []struct {
		err  error
		want string
	}{
		{private, "an operator can see the reason"},
		{fmt.Errorf("cannot save: %w", private), "an operator can see the reason"},
		{InCluster("cannot read it", private), "cannot read it in this cluster: an operator can see the reason"},
		{InCluster("cannot read it", public), "cannot read it in this cluster: an operator can see the reason"},
		{public, "the source is down"},
		{errors.Join(private, public), "the source is down"},
	} {
		expectShown(t, c.err.Error(), PublicText(c.err), c.want)
	}
}

func TestMarksKeepTheTextAndTheCause(t *testing.T) {
	cause := errors.New("node-7 is down")
	for want, err := range map[string]error{
		"node-7 is down": Public(cause),
		"cannot read it in this cluster: node-7 is down": InCluster("cannot read it", cause),
	} {
		if err.Error() != want || !errors.Is(err, cause) {
			t.Errorf("got %q, want %q with its cause", err, want)
		}
	}
	if Public(nil) != nil {
		t.Error("nil has become an error")
	}
}

func TestErrorsOfAnOlderGatewayAreRedactedByTheirText(t *testing.T) {
	expectShown(t, "cannot read it in this cluster: node-7 is down", "", "cannot read it in this cluster: an operator can see the reason")
	expectShown(t, "the source is down", "", "the source is down")
}
