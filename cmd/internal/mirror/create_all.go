package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/cmd/internal/mirror/diverged"
	"shardstream/internal/loss"
	"shardstream/internal/text"
)

// createWidth bounds the parallel creations, which share the role's budget of calls to the source.
const createWidth = 4

// These are the actions of a plannedMirror.
const (
	exists   = "exists"
	creates  = "create"
	replaces = "replace"
)

// plannedMirror is what `mirror create` does for one stream of the source.
type plannedMirror struct {
	Stream   string                `json:"stream"`
	Action   string                `json:"action"`
	Discards *mirrorcheck.Discards `json:"discards,omitempty"` // of a replacement
	warnings []string
	isBroken bool
	Tables   []string     `json:"tables,omitempty"`   // of a mirror that the command has created
	Withheld *lag.Trouble `json:"withheld,omitempty"` // set if the mirror withholds its records

	Saved   []diverged.File `json:"saved,omitempty"`
	Expired uint64          `json:"expired,omitempty"` // records that were gone before they could be saved

	settings *api.SettingsCopy // nil without --with-settings, and for a broken mirror
	Copied   []string          `json:"copied,omitempty"` // the settings and consumers
}

var errNameTaken = errors.New("this cluster has a stream of that name, which is no mirror of it. " +
	"If your clients now use the source, fence the stream and add --replace")

// createAll is `mirror create` with --all or --with-settings. It plans each stream without changing it, has the user accept the
// losses of the whole plan, creates the mirrors, and then copies their settings. A stream that fails does not stop the others.
func (c *createCmd) createAll(e *cli.Env, settings mirrorcheck.Request) error {
	client, err := c.Gateway(e.Ctx)
	if err != nil {
		return err
	}
	streams, err := c.selectStreams(e, client)
	if err != nil {
		return err
	}
	if len(streams) == 0 {
		return fmt.Errorf("the source of role %s has no stream that the role's list allows", c.Role)
	}
	plan, names := make([]plannedMirror, len(streams)), make([]string, len(streams))
	for i, s := range streams {
		names[i] = cmp.Or(s.Mirror, s.Source)
	}
	protect := c.protector(e)
	existingLosses := make([][]loss.Loss, len(streams))
	failures := c.eachMirror(e, client, names, createWidth, "checked", func(ctx context.Context, i int, m api.Mirror) (err error) {
		plan[i] = plannedMirror{Stream: m.Name, Action: creates}
		if streams[i].Mirror != "" {
			plan[i].Action = exists
			existingLosses[i] = append(plan[i].checkExisting(ctx, m), c.skippedReplacementLosses(streams[i])...)
		}
		if c.WithSettings && !plan[i].isBroken { // the source of a broken mirror may be another stream by now
			plan[i].settings = &api.SettingsCopy{Mirror: m, Role: c.Role, Source: c.Source, KMSKey: c.KMSKey, Protect: protect}
			plan[i].settings.Replaces = streams[i].Taken
			if err := plan[i].settings.Load(ctx); err != nil {
				return err
			}
		}
		switch {
		case plan[i].Action == exists:
		case streams[i].Taken && !c.Replace:
			return errNameTaken
		case streams[i].Taken:
			plan[i].Action = replaces
			plan[i].Discards, err = m.Compare(ctx, settings)
		}
		return err
	})
	plan = withoutFailed(plan, failures)
	limitLosses, err := c.sizeLimitLosses(e, client, plan)
	if err != nil {
		return err
	}
	if err := c.confirmPlan(e, client, plan, append(slices.Concat(existingLosses...), limitLosses...)); err != nil {
		return err
	}

	if !c.DryRun {
		failures = append(failures, c.eachMirror(e, client, streamsOf(plan), createWidth, "mirrored", func(ctx context.Context, i int, m api.Mirror) error {
			return plan[i].carryOut(ctx, m, settings)
		})...)
		plan = withoutFailed(plan, failures)
	}
	goal := "mirrored"
	if c.WithSettings {
		goal = "mirrored with all their settings"
		failures = append(failures, c.copySettings(e, client, plan)...)
	}
	for _, p := range plan {
		printLines(e, "warning:", p.warnings...)
	}
	return cmp.Or(c.printPlan(e, plan, failures), reportFailures(e, failures, len(streams), goal))
}

// noteWithholding adds to the result that a mirror withholds its records, if it does.
func (p *plannedMirror) noteWithholding(status *mirrorcheck.Mirror) {
	if t, withholds := status.Withholding(); withholds {
		p.Withheld = &t
	}
}

// checkExisting returns a loss if an existing mirror is broken, or if its state is unknown.
func (p *plannedMirror) checkExisting(ctx context.Context, m api.Mirror) []loss.Loss {
	status, err := m.Status(ctx)
	if err != nil {
		return []loss.Loss{loss.Named(loss.Unchecked, "cannot check whether mirror %s is broken: %v", m.Name, err)}
	}
	p.noteWithholding(status)
	p.isBroken = status.State == mirrorcheck.MirrorBroken
	if !p.isBroken {
		return nil
	}
	return []loss.Loss{loss.Named(mirrorcheck.LossBroken, "mirror %s is broken, so its source stays unprotected: %s. "+
		"The mirror may have the only copy of some records. To save them and copy the source again, run these commands at this site: "+
		"'shardstream mirror promote %[1]s --force --accept-loss unfenced', which starts its standby consumers, "+
		"then 'shardstream stream fence %[1]s --stop-consumers', and then this command with --replace --save-diverged DIR", m.Name, status.Broken)}
}

func withoutFailed(plan []plannedMirror, failures []mirrorFailure) []plannedMirror {
	return slices.DeleteFunc(plan, func(p plannedMirror) bool {
		return slices.ContainsFunc(failures, func(f mirrorFailure) bool { return f.Stream == p.Stream })
	})
}

func (p *plannedMirror) carryOut(ctx context.Context, m api.Mirror, settings mirrorcheck.Request) error {
	if p.Action == exists {
		return nil
	}
	settings.Replace = p.Action == replaces
	if settings.Replace {
		settings = p.accepting(settings)
	}
	create := m.Create
	if p.settings != nil {
		p.settings.Mirror, create = m, p.settings.Create
	}
	made, warnings, err := create(ctx, settings)
	if err != nil {
		return err
	}
	p.warnings = warnings
	p.noteWithholding(made)
	for _, t := range made.Tables {
		p.Tables = append(p.Tables, t.Name)
	}
	return nil
}

func (c *createCmd) printPlan(e *cli.Env, plan []plannedMirror, failures []mirrorFailure) error {
	results := map[string]string{exists: "exists", creates: "created", replaces: "replaced the stream"}
	if c.DryRun {
		results = map[string]string{exists: "exists", creates: "would be created", replaces: "would replace the stream"}
	}
	return c.Print(e, map[string]any{"dryRun": c.DryRun, "mirrors": plan, "failed": append([]mirrorFailure{}, failures...)}, func(w io.Writer) {
		fmt.Fprint(w, "MIRROR\tRESULT\n")
		for _, p := range plan {
			result := results[p.Action]
			if len(p.Tables) > 0 {
				result += ", with " + text.Plural(len(p.Tables), "lease table")
			}
			if p.Discards != nil {
				result += c.describeDiscards(p)
			}
			if p.Withheld != nil {
				result += "; it " + cli.Cell(p.Withheld.What)
			}
			fmt.Fprintf(w, "%s\t%s\n", p.Stream, result)
		}
		c.printCopied(w, plan)
	})
}

func streamsOf(plan []plannedMirror) (names []string) {
	for _, p := range plan {
		names = append(names, p.Stream)
	}
	return names
}
