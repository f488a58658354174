package api

import (
	"context"
	"net/http"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/sdk"
)

// Readiness says whether a promotion could begin.
type Readiness struct {
	Done     bool
	SinceMs  int64 // when the wait began
	WaitsFor string
}

// CheckReady changes nothing. It fails if the gateway would refuse the promotion. With wait, it returns only when the mirror
// is ready.
func (m Mirror) CheckReady(ctx context.Context, in PromotionRequest, wait bool) (Readiness, error) {
	r := Readiness{SinceMs: in.SinceMs}
	err := m.repeat(ctx, func() (bool, error) {
		in.SinceMs = r.SinceMs
		if err := sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route("/ready"), in, &r); err != nil {
			return false, err
		}
		if !r.Done {
			m.WaitsFor("it waits for " + r.WaitsFor)
		}
		return r.Done || !wait, nil
	})
	return r, err
}

// CheckSource compares the mirror with the present state of its source. A failure is part of the result, because an operator
// can accept it. The result is empty if the stream is not a mirror.
func (m Mirror) CheckSource(ctx context.Context) (check mirrorcheck.SourceCheck) {
	err := sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodGet, m.route("/source"), nil, &check)
	if code := sdk.CallCode(err); err != nil && code != NotAMirror && code != "ResourceNotFoundException" {
		return mirrorcheck.SourceCheck{Error: err.Error()}
	}
	return check
}

// ProbeSource is like CheckSource, but first finds out whether the source is lost. An error is that of the mirror's own gateway.
func (m Mirror) ProbeSource(ctx context.Context) (check mirrorcheck.SourceCheck, err error) {
	err = sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodGet, m.route("/source?probe=true"), nil, &check)
	return check, err
}
