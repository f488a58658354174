package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/sdk"
	"shardstream/metadata"
)

// SettingsCopy gives a mirror the settings and consumers of its source. It makes ordinary API calls, so it can do only
// what its caller could do by hand. Each step starts from the current definitions, so a copy can be repeated.
type SettingsCopy struct {
	Mirror       Mirror
	Role, Source string
	KMSKey       string // if set, it replaces the source's encryption key
	Replaces     bool   // the mirror is about to replace a stream
	// Protect turns on a stream's deletion protection, which may need an operator's connection to the brokers.
	Protect func(ctx context.Context, stream string) error

	Sites    definition.Sites // as of the last Load
	Copied   []string
	Warnings []string
	problems []string

	// NewSizeLimit is the size limit that the copy will set, or 0. It sets no other, so the caller can preview this one.
	NewSizeLimit int64
}

// Load fetches the definitions of both sites. The mirror need not exist yet.
func (c *SettingsCopy) Load(ctx context.Context) error {
	err := c.fetch(ctx)
	for _, p := range c.pairs() {
		if slices.Contains(p.Copyable(), definition.SizeLimit) {
			c.NewSizeLimit = p.Source.Stream.MaxBytes
		}
	}
	return err
}

func (c *SettingsCopy) fetch(ctx context.Context) error {
	c.Sites = definition.Sites{}
	in := mirrorcheck.Request{Role: c.Role, Source: c.Source}
	return sdk.CallConsoleWithin(ctx, mirrorTimeout, c.Mirror.Client, http.MethodPost, c.Mirror.route("/settings"), in, &c.Sites)
}

// loadMirror fetches the definitions again. It fails after a promotion, from which on the source's settings no longer apply.
func (c *SettingsCopy) loadMirror(ctx context.Context) error {
	err := c.fetch(ctx)
	if err == nil && !c.Sites.IsMirror {
		return errors.New("the stream is no longer a mirror")
	}
	return err
}

func (c *SettingsCopy) pairs() []definition.Pair {
	local := c.Sites.Local
	local.HasReplaced = local.HasReplaced || c.Replaces
	return definition.Compare(c.Sites.Source, local)
}

// Preview sets Copied to what CopyAll would copy, and returns the problems that are known in advance.
func (c *SettingsCopy) Preview() error {
	c.Copied = c.pending()
	return c.review()
}

// pending lists what a copy has yet to do.
func (c *SettingsCopy) pending() (items []string) {
	for _, p := range c.pairs() {
		if p.NeedsCreation() {
			items = append(items, p.Source.Title())
		} else if settings := p.Copyable(); len(settings) > 0 {
			items = append(items, settingsTitle(p, settings...))
		}
	}
	for _, table := range c.Sites.MissingTables {
		items = append(items, "lease table "+table)
	}
	return items
}

func settingsTitle(p definition.Pair, settings ...string) string {
	return mirrorcheck.MirrorDifference{Kind: p.Local.Kind, Name: p.Local.Name, Settings: settings}.Title()
}

// Create is like Mirror.Create, and needs an earlier Load. It also copies the stream's own settings at once, so that its size
// limit does not wait until all other mirrors exist. It ignores failures of that copy: CopyAll retries them, and reports what
// is left.
func (c *SettingsCopy) Create(ctx context.Context, settings mirrorcheck.Request) (_ *mirrorcheck.Mirror, warnings []string, _ error) {
	// The mirror inherits the replaced stream's size limit. If that is lower than the source's, raise it first. Otherwise it
	// could delete copied records if the command ended right after the creation.
	if limit := c.Sites.Source.MaxBytes(); c.Replaces && metadata.Tightens(limit, c.Sites.Local.MaxBytes()) {
		if err := c.copySizeLimit(ctx, limit); err != nil {
			return nil, nil, fmt.Errorf("cannot raise the size limit to that of the source: %w", err)
		}
		c.Copied = append(c.Copied, mirrorcheck.MirrorDifference{Kind: definition.KindStream, Settings: []string{definition.SizeLimit}}.Title())
	}
	made, warnings, err := c.Mirror.Create(ctx, settings)
	if err != nil || c.loadMirror(ctx) != nil {
		return made, warnings, err
	}
	for _, p := range c.pairs() {
		if p.Source.Kind == definition.KindStream {
			c.update(ctx, p)
		}
	}
	c.problems = nil
	return made, warnings, nil
}

// CopyAll copies everything that it can, and returns an error that lists the rest.
func (c *SettingsCopy) CopyAll(ctx context.Context) error {
	if err := c.loadMirror(ctx); err != nil {
		return err
	}
	// The order matters: a mapping can refer to the id of a fan-out consumer, and a policy to that of any consumer. After a
	// step that has changed something, the definitions are fetched again, so that the next step sees the new ids.
	for _, step := range []func(context.Context){c.addTables, c.registerConsumers, c.createStandbys, c.updateAll} {
		before := len(c.Copied)
		step(ctx)
		if len(c.Copied) == before {
			continue
		}
		if err := c.loadMirror(ctx); err != nil {
			return err
		}
	}
	if pending := c.pending(); len(pending) > 0 && len(c.problems) == 0 {
		c.fail("the sites still differ in %s", strings.Join(pending, " and "))
	}
	return c.review()
}

func (c *SettingsCopy) addTables(ctx context.Context) {
	for _, table := range c.Sites.MissingTables {
		_, _, err := c.Mirror.Update(ctx, mirrorcheck.Change{AddLeases: []string{table}})
		c.record("lease table "+table, err)
	}
}

func (c *SettingsCopy) registerConsumers(ctx context.Context) {
	for _, p := range c.pairs() {
		if p.NeedsCreation() && p.Source.Kind == definition.KindFanOut {
			c.record(p.Source.Title(), c.registerConsumer(ctx, p.Source))
		}
	}
}

func (c *SettingsCopy) createStandbys(ctx context.Context) {
	for _, p := range c.pairs() {
		if p.NeedsCreation() && p.Source.Kind != definition.KindFanOut {
			c.record(p.Source.Title(), c.createStandby(ctx, p.Source))
		}
	}
}

func (c *SettingsCopy) updateAll(ctx context.Context) {
	for _, p := range c.pairs() {
		c.update(ctx, p)
	}
}

func (c *SettingsCopy) update(ctx context.Context, p definition.Pair) {
	var together []string // one call updates these settings of a standby
	for _, setting := range p.Copyable() {
		switch {
		case setting == definition.Tags:
			c.record(settingsTitle(p, setting), c.copyTags(ctx, p))
		case setting == definition.Policy, setting == definition.PolicyRanges:
			c.record(settingsTitle(p, setting), c.copyPolicy(ctx, p))
		case p.Source.Kind == definition.KindStream:
			c.record(settingsTitle(p, setting), c.copyStreamSetting(ctx, setting, p.Source.Stream, p.Local.Stream))
		default:
			together = append(together, setting)
		}
	}
	if len(together) > 0 {
		c.record(settingsTitle(p, together...), c.updateStandby(ctx, p))
	}
}

// record notes the result of copying an item.
func (c *SettingsCopy) record(item string, err error) {
	if err != nil {
		c.fail("cannot copy %s: %s", item, strings.TrimSuffix(err.Error(), "."))
		return
	}
	c.Copied = append(c.Copied, item)
}

func (c *SettingsCopy) fail(format string, args ...any) {
	if problem := fmt.Sprintf(format, args...); !slices.Contains(c.problems, problem) {
		c.problems = append(c.problems, problem)
	}
}

func (c *SettingsCopy) warn(format string, args ...any) {
	c.Warnings = append(c.Warnings, "mirror "+c.Mirror.Name+" "+fmt.Sprintf(format, args...))
}

// review reports what a copy leaves as it is, or can't determine. It returns all problems so far.
func (c *SettingsCopy) review() error {
	for _, p := range c.pairs() {
		c.reviewPair(p)
	}
	for _, p := range definition.CompareExtra(c.Sites.Source, c.Sites.Local, c.Sites.Incomplete) {
		c.warn("keeps %s, which the source does not have: delete it, unless you need it after the promotion", p.Local.Title())
		c.reviewPair(p)
	}
	for _, table := range c.Sites.AmbiguousTables {
		c.fail("cannot determine the stream of lease table %s: at the source, name the stream in the table's tag %s", table, lag.StreamTag)
	}
	if kinds := c.Sites.Incomplete; len(kinds) > 0 {
		c.fail("cannot determine all of the source's items of these kinds: %s. Check the permissions of the role's key", strings.Join(kinds, ", "))
	}
	if c.Sites.Source.Version > definition.Version || c.Sites.Source.Version > c.Sites.Local.Version {
		c.fail("cannot determine all settings, because the source runs a newer release: upgrade this cluster and this program")
	}
	if len(c.problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(c.problems, "; "))
}

func (c *SettingsCopy) reviewPair(p definition.Pair) {
	if p.Revoked {
		c.warn("does not get %s, whose policy may grant access that you revoked here before the failover: "+
			"delete it at the source, or create it here and repeat the command", p.Source.Title())
	}
	if p.Local.Active {
		c.warn("keeps %s as it is, because it is not a standby: both sites process its records", p.Local.Title())
	}
	if slices.Contains(p.Hidden, definition.Tags) {
		c.fail("cannot determine all tags: the role's key and yours need the permissions ListTagsForResource and lambda:ListTags")
	}
	if slices.Contains(p.Hidden, definition.Policy) {
		c.fail("cannot determine all policies: the role's key and yours need the permission GetResourcePolicy")
	}
	for _, d := range p.Differences {
		switch title := settingsTitle(p, d.Setting); {
		case d.Copyable:
		case d.Setting == definition.SizeLimit:
			c.warn("is protected, so it keeps its size limit: the source's limit could delete records. To copy that limit, "+
				"run 'shardstream stream unprotect %s', and repeat the command", c.Mirror.Name)
		case d.Setting == definition.AdditionalDenies && d.Critical:
			c.fail("the policy of %s has Deny statements that the source lacks: remove them with PutResourcePolicy, or add them at the source", p.Local.Title())
		case !d.Critical:
			c.warn("keeps %s, which differs from the source's", title)
		case d.Setting == definition.Policy:
			c.fail("cannot copy the Allow statements in %s to a mirror with another name or account: adapt their ARNs, and call PutResourcePolicy", title)
		case d.Setting == definition.Schema:
			c.reportOtherSchema(p, title)
		case p.Source.Kind == metadata.KindMapping:
			c.fail("cannot change %s: recreate the older mapping of the two sites", title)
		default:
			c.fail("cannot change %s: delete the standby, and repeat the command", title)
		}
	}
}
