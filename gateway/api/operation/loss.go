package operation

import (
	"encoding/json"
	"errors"
	"net/http"

	"shardstream/gateway/kinesis"
	"shardstream/internal/loss"
)

// CheckLosses is loss.Check for a route of the console's API. It returns nil if the caller has accepted all losses.
func CheckLosses(losses []loss.Loss, consent loss.Consent) *kinesis.Error {
	refusal, refused := errors.AsType[*loss.Error](loss.Check(losses, consent.AcceptLoss))
	if !refused {
		return nil
	}
	names, _ := json.Marshal(refusal.Names()) // strings always encode
	return &kinesis.Error{
		Status: http.StatusConflict, Code: "LossNotAccepted", Loss: refusal,
		Message: refusal.Causes() + ` To proceed anyway, add "acceptLoss": ` + string(names) + " to the request.",
	}
}
