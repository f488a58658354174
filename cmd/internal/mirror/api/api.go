// Package api has the calls that the mirror commands make to a gateway.
package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/loss"
	"shardstream/internal/text"
)

const (
	// mirrorTimeout allows for the gateway's calls to the source, which precede some answers.
	mirrorTimeout = 2 * time.Minute
	mirrorPoll    = 500 * time.Millisecond
	mirrorOutage  = time.Minute // how long a wait outlasts failures
)

// NotAMirror is the code of the error for a stream that is not a mirror.
const NotAMirror = "NotAMirror"

// MirrorSettings is the request for a new mirror.
type MirrorSettings struct {
	Role   string   `json:"role"`
	Source string   `json:"source,omitempty"`
	Latest bool     `json:"latest,omitempty"`
	FromMs int64    `json:"fromMs,omitempty"`
	PollMs int64    `json:"pollMs"`
	Leases []string `json:"leases,omitempty"`
	KMSKey string   `json:"kmsKey,omitempty"`

	ShardRate  int64  `json:"shardRate,omitempty"`
	CoversRole bool   `json:"coversRole,omitempty"`
	Replace    bool   `json:"replace,omitempty"`
	Discard    uint64 `json:"discard,omitempty"`

	KeepProtection bool  `json:"keepProtection,omitempty"`
	WithRanges     bool  `json:"withRanges,omitempty"`
	SavedFencedMs  int64 `json:"savedFencedMs,omitempty"`
	loss.Consent
}

// Promotion is the result of Mirror.Promote.
type Promotion struct {
	Shards []struct {
		Shard              string `json:"shard"`
		LastSequenceNumber string `json:"lastSequenceNumber"` // empty if the shard has no record
	} `json:"shards"`
	// Only the answer that begins a promotion has these members. They are nil if they are unknown.
	Released []string            `json:"released"`
	Gaps     *uint64             `json:"gaps"`
	Before   *mirrorcheck.Mirror `json:"before,omitempty"` // the mirror's last status
	Warnings []string            `json:"warnings,omitempty"`
	// KeptShards is false if the promotion has replaced the open shards.
	KeptShards bool `json:"keptShards"`
}

// Mirror calls the console's routes for one mirror. Its methods that wait need WaitsFor and Warn.
type Mirror struct {
	Client   *kinesis.Client
	Name     string
	WaitsFor func(reason string) // gets the reason each time a wait continues
	Warn     func(warning string)
}

// ListMirrors returns the mirrors that the key may describe.
func ListMirrors(ctx context.Context, client *kinesis.Client) ([]*mirrorcheck.Mirror, error) {
	var list struct{ Mirrors []*mirrorcheck.Mirror }
	err := sdk.CallConsole(ctx, client, http.MethodGet, "mirrors", nil, &list)
	return list.Mirrors, err
}

// Status returns the mirror's state.
func (m Mirror) Status(ctx context.Context) (status *mirrorcheck.Mirror, err error) {
	status = new(mirrorcheck.Mirror)
	return status, sdk.CallConsole(ctx, m.Client, http.MethodGet, m.route(""), nil, status)
}

// Create creates the mirror, and waits until clients can read it. It never repeats the request, because the
// gateway would refuse the second one.
func (m Mirror) Create(ctx context.Context, settings MirrorSettings) (_ *mirrorcheck.Mirror, warnings []string, _ error) {
	made := new(mirrorcheck.Mirror)
	response := struct {
		*mirrorcheck.Mirror
		Warnings []string `json:"warnings"`
	}{Mirror: made}
	if err := sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route(""), settings, &response); err != nil {
		return nil, nil, err
	}
	err := m.repeat(ctx, func() (bool, error) {
		if made.State != mirrorcheck.MirrorCreating {
			return true, nil
		}
		m.WaitsFor("its shards are being created")
		status, err := m.Status(ctx)
		if err == nil {
			made = status
		}
		return made.State != mirrorcheck.MirrorCreating, err
	})
	if sdk.CallCode(err) == "AccessDeniedException" { // the creation does not need the permission to describe
		err = nil
	}
	return made, response.Warnings, err
}

// Compare returns what the mirror would discard if it replaced the stream of its name.
func (m Mirror) Compare(ctx context.Context, settings MirrorSettings) (*mirrorcheck.Discards, error) {
	discards := new(mirrorcheck.Discards)
	return discards, sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route("/compare"), settings, discards)
}

// RoleStream is a stream of a role's source.
type RoleStream struct {
	Source string
	Mirror string // empty if it has none
	Taken  bool   // it has no mirror, and a stream of the cluster has its name
	Fenced bool   // a fenced stream of the cluster has its name
}

// TrackRoleStreams lists the streams of a role's source. Unless dryRun is set, the role's mirrors then report each stream without a mirror.
func TrackRoleStreams(ctx context.Context, client *kinesis.Client, role string, dryRun bool) ([]RoleStream, error) {
	var response struct{ Streams []RoleStream }
	in := map[string]any{"role": role, "dryRun": dryRun}
	err := sdk.CallConsoleWithin(ctx, mirrorTimeout, client, http.MethodPost, "mirrors/cover", in, &response)
	return response.Streams, err
}

// AwaitCaughtUp waits until the mirror has all records that its source had at the start of the wait, and a copy of each table.
func (m Mirror) AwaitCaughtUp(ctx context.Context) (status *mirrorcheck.Mirror, err error) {
	var targetMs int64
	err = m.repeat(ctx, func() (done bool, err error) {
		if status, err = m.Status(ctx); err != nil {
			return false, err
		}
		if status.State == mirrorcheck.MirrorBroken {
			return true, nil
		}
		if targetMs == 0 {
			targetMs = status.NowMs
		}
		if len(status.Troubles) > 0 {
			m.WaitsFor("it " + status.Troubles[0].What)
		} else {
			m.WaitsFor(fmt.Sprintf("its lag is %.0f s", status.LagSeconds))
		}
		isMissing := func(t mirrorcheck.MirrorTable) bool { return !t.Released && (t.ScannedMs == 0 || t.Error != "") }
		return status.CaughtUpMs >= max(1, targetMs) && !slices.ContainsFunc(status.Tables, isMissing), nil
	})
	if err == nil && status.State == mirrorcheck.MirrorBroken {
		err = fmt.Errorf("mirror %s is broken, and will never catch up: %s", m.Name, text.Printable([]byte(status.Broken)))
	}
	return status, err
}

// PromotionRequest is the request of Mirror.Promote and Mirror.CheckReady.
type PromotionRequest struct {
	Force      bool  `json:"force"`      // do not wait for a quiet source
	KeepShards bool  `json:"keepShards"` // without it, a gateway of 1.4.0 closes the shards
	SinceMs    int64 `json:"sinceMs"`    // 0, or when an earlier wait began
	loss.Consent
}

// Promote makes the mirror an ordinary stream. The gateway keeps nothing, so each request returns the sinceMs of the last response.
func (m Mirror) Promote(ctx context.Context, in PromotionRequest) (result Promotion, err error) {
	err = m.repeat(ctx, func() (bool, error) {
		step := struct {
			Promotion
			Done     bool
			SinceMs  int64
			WaitsFor string
		}{Promotion: result}
		if err := sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route("/promote"), in, &step); err != nil {
			return false, err
		}
		if in.SinceMs, result = step.SinceMs, step.Promotion; !step.Done {
			m.WaitsFor("it waits for " + step.WaitsFor)
		}
		return step.Done, nil
	})
	return result, err
}

func (m Mirror) route(action string) string {
	return "streams/" + url.PathEscape(m.Name) + "/mirror" + action
}

// repeat calls try until it is done or refused. It outlasts an outage of a gateway that has answered before.
func (m Mirror) repeat(ctx context.Context, try func() (done bool, err error)) error {
	return sdk.Poll{Interval: mirrorPoll, GiveUpAfter: mirrorOutage, Warn: m.Warn}.Run(ctx, try)
}

// Exempt exempts the mirror from the parts of its source's protection that the losses name. With reset, it first withdraws
// the mirror's earlier exemptions.
func (m Mirror) Exempt(ctx context.Context, acceptLoss []string, reset bool) (*mirrorcheck.Mirror, error) {
	status, in := new(mirrorcheck.Mirror), map[string]any{"acceptLoss": acceptLoss, "reset": reset}
	err := m.repeat(ctx, func() (bool, error) {
		return true, sdk.CallConsole(ctx, m.Client, http.MethodPost, m.route("/exempt"), in, status)
	})
	return status, err
}
