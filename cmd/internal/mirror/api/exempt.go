package api

import (
	"context"
	"net/http"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/sdk"
)

// Exempt exempts the mirror from the parts of its source's protection that the losses name. With reset, it first withdraws
// the mirror's earlier exemptions.
func (m Mirror) Exempt(ctx context.Context, acceptLoss []string, reset bool) (*mirrorcheck.Mirror, error) {
	status, in := new(mirrorcheck.Mirror), map[string]any{"acceptLoss": acceptLoss, "reset": reset}
	err := m.repeat(ctx, func() (bool, error) {
		return true, sdk.CallConsole(ctx, m.Client, http.MethodPost, m.route("/exempt"), in, status)
	})
	return status, err
}
