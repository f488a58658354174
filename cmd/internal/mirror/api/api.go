// Package api has the calls that the mirror commands make to a gateway. Package mirror defines the terms.
package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/sdk"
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

// Mirror calls the console's routes for one mirror. Its methods that wait need WaitsFor and Warn.
type Mirror struct {
	Client   *kinesis.Client
	Name     string
	WaitsFor func(reason string) // gets the reason each time a wait continues
	Warn     func(warning string)
}

// Status returns the mirror's state.
func (m Mirror) Status(ctx context.Context) (status *mirrorcheck.Mirror, err error) {
	status = new(mirrorcheck.Mirror)
	return status, sdk.CallConsole(ctx, m.Client, http.MethodGet, m.route(""), nil, status)
}

// Create creates the mirror, and waits until clients can read it. It never repeats the request, because the
// gateway would refuse the second one.
func (m Mirror) Create(ctx context.Context, settings mirrorcheck.Request) (_ *mirrorcheck.Mirror, warnings []string, _ error) {
	made := new(mirrorcheck.Mirror)
	response := mirrorcheck.Updated{Mirror: made}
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
func (m Mirror) Compare(ctx context.Context, settings mirrorcheck.Request) (*mirrorcheck.Discards, error) {
	discards := new(mirrorcheck.Discards)
	return discards, sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route("/compare"), settings, discards)
}

// TrackRoleStreams lists the streams of a role's source. Unless dryRun is set, the role's mirrors then report each stream without a mirror.
func TrackRoleStreams(ctx context.Context, client *kinesis.Client, role string, dryRun bool) ([]mirrorcheck.RoleStream, error) {
	var response struct{ Streams []mirrorcheck.RoleStream }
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
		// The target is the gateway's time at the first response, so the wait does not depend on this machine's clock.
		targetMs = cmp.Or(targetMs, status.NowMs)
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

// Promote makes the mirror an ordinary stream.
func (m Mirror) Promote(ctx context.Context, in mirrorcheck.Wait) (mirrorcheck.Step, error) {
	return m.takeSteps(ctx, "/promote", in, true)
}

// Release copies a lease table a last time, and opens it for clients. It returns the gateway's warnings.
func (m Mirror) Release(ctx context.Context, in mirrorcheck.Wait) (warnings []string, _ error) {
	step, err := m.takeSteps(ctx, "/release", in, true)
	return step.Warnings, err
}

// Update changes the mirror, and returns its status and the gateway's warnings.
func (m Mirror) Update(ctx context.Context, change mirrorcheck.Change) (_ *mirrorcheck.Mirror, warnings []string, _ error) {
	return m.change(ctx, "/update", change)
}

func (m Mirror) change(ctx context.Context, action string, in any) (_ *mirrorcheck.Mirror, warnings []string, _ error) {
	updated := mirrorcheck.Updated{Mirror: new(mirrorcheck.Mirror)}
	err := m.repeat(ctx, func() (bool, error) {
		return true, sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route(action), in, &updated)
	})
	return updated.Mirror, updated.Warnings, err
}

// takeSteps sends a request, and with wait repeats it until it is done. The result has the fields of all steps.
func (m Mirror) takeSteps(ctx context.Context, action string, in mirrorcheck.Wait, wait bool) (step mirrorcheck.Step, err error) {
	err = m.repeat(ctx, func() (bool, error) {
		if err := sdk.CallConsoleWithin(ctx, mirrorTimeout, m.Client, http.MethodPost, m.route(action), in, &step); err != nil {
			return false, err
		}
		// The gateway keeps no state between the steps, so each request says when the wait began.
		in.SinceMs = step.SinceMs
		if !step.Done {
			m.WaitsFor("it waits for " + step.WaitsFor)
		}
		return step.Done || !wait, nil
	})
	return step, err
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
func (m Mirror) Exempt(ctx context.Context, acceptLoss []string, reset bool) (_ *mirrorcheck.Mirror, warnings []string, _ error) {
	return m.change(ctx, "/exempt", map[string]any{"acceptLoss": acceptLoss, "reset": reset})
}
