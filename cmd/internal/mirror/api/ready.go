package api

import (
	"context"
	"net/http"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/sdk"
)

// CheckReady changes nothing. It fails if the gateway would refuse the promotion. With wait, it returns only when the mirror
// is ready.
func (m Mirror) CheckReady(ctx context.Context, in mirrorcheck.Wait, wait bool) (mirrorcheck.Step, error) {
	return m.takeSteps(ctx, "/ready", in, wait)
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
