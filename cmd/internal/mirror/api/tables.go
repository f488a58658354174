package api

import (
	"context"
	"net/http"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/loss"
)

// TableRelease is the request of Mirror.Release.
type TableRelease struct {
	Force   bool   `json:"force"`   // omit the last copy
	SinceMs int64  `json:"sinceMs"` // set by Release
	Table   string `json:"table"`
	loss.Consent
}

// Release copies a lease table a last time, and opens it for clients. It returns the gateway's warnings.
func (m Mirror) Release(ctx context.Context, in TableRelease) (warnings []string, err error) {
	err = m.repeat(ctx, func() (bool, error) {
		var step struct {
			Done     bool
			SinceMs  int64
			WaitsFor string
			Warnings []string
		}
		if err := sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route("/release"), in, &step); err != nil {
			return false, err
		}
		in.SinceMs, warnings = step.SinceMs, step.Warnings
		if !step.Done {
			m.WaitsFor("it waits for " + step.WaitsFor)
		}
		return step.Done, nil
	})
	return warnings, err
}

// MirrorChange is the request of Mirror.Update. Absent fields stay as they are.
type MirrorChange struct {
	AddLeases    []string `json:"addLeases,omitempty"`
	RemoveLeases []string `json:"removeLeases,omitempty"`
	Replace      bool     `json:"replace,omitempty"`
	ShardRate    *int64   `json:"shardRate,omitempty"`
	PollMs       *int64   `json:"pollMs,omitempty"`
	CoversRole   *bool    `json:"coversRole,omitempty"`
	Resume       bool     `json:"resume,omitempty"`
}

// Update changes the mirror, and returns its status and the gateway's warnings.
func (m Mirror) Update(ctx context.Context, change MirrorChange) (_ *mirrorcheck.Mirror, warnings []string, _ error) {
	var updated struct {
		mirrorcheck.Mirror
		Warnings []string
	}
	err := m.repeat(ctx, func() (bool, error) {
		return true, sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route("/update"), change, &updated)
	})
	return &updated.Mirror, updated.Warnings, err
}
