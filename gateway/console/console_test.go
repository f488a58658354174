package console

import (
	"net/http"
	"testing"

	"shardstream/gateway/api/operation"
	"shardstream/internal/loss"
)

func TestRefusalListsTheLossesThatAreNotAccepted(t *testing.T) {
	var in struct{ loss.Consent }
	if failure := (Request{body: []byte(`{"acceptLoss":["unfenced"]}`)}).Decode(&in); failure != nil {
		t.Fatal(failure)
	}
	losses := []loss.Loss{loss.Named("unfenced", "the source accepts puts"), loss.Records(7, "7 records have no copy")}
	if failure := operation.CheckLosses(losses[:1], in.Consent); failure != nil {
		t.Errorf("an accepted loss is refused: %v", failure)
	}

	reply := errorReply(operation.CheckLosses(losses, in.Consent))
	const want = `{"code":"LossNotAccepted","losses":[{"name":"7","cause":"7 records have no copy"}],` +
		`"message":"7 records have no copy. Nothing was changed. To proceed anyway, add \"acceptLoss\": [\"7\"] to the request."}`
	if reply.Status != http.StatusConflict || string(reply.Body) != want {
		t.Errorf("got status %d and %s, want 409 and %s", reply.Status, reply.Body, want)
	}
}
