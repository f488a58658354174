// Package upgradesteps finds the objects of a cluster that need an operator's action, because this release treats them
// differently than the previous one. It applies the servers' own rules to the metadata, so the servers may run either release.
//
// The checks belong to one release, like the upgrade steps in the changelog.
package upgradesteps

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/delivery/mappings/pump"
	"shardstream/gateway/delivery/mirrors/restrict"
	"shardstream/gateway/kinesis/address"
	"shardstream/internal/columns"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Step is what an operator must do for one object.
type Step struct {
	Object
	Reason string `json:"reason"` // a stable code
	What   string `json:"what"`   // a sentence that names the object
	Do     string `json:"do"`
}

// Object is a channel, a mapping, a mirror or a setting.
type Object struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Stream string `json:"stream,omitempty"` // of a channel or a mapping
}

func (o Object) String() string {
	if o.Stream == "" {
		return o.Kind + " " + o.Name
	}
	return o.Kind + " " + o.Name + " of stream " + o.Stream
}

type finder struct {
	meta          *metadata.View
	now           time.Time
	authenticates bool              // otherwise gateways enforce no policy
	functionRoles map[string]string // nil if they are unknown
	permissions   *permission.Authorizer
	steps         []Step
}

// Find returns the steps for a cluster. functionRoles is the result of deliveryroles.FunctionRoles, or nil.
func Find(v *health.View, functionRoles map[string]string) []Step {
	// If the gateways have no roles file, it is known that no function has a role from such a file.
	if v.GatewaysLack("delivery-roles") && functionRoles == nil {
		functionRoles = map[string]string{}
	}
	noKeys := func() *credentials.Set { return new(credentials.Set) } // a delivery has no access key
	f := finder{
		meta: v.Meta, now: time.Now().Add(-v.ClockAhead), authenticates: !v.GatewaysLack("credentials"), functionRoles: functionRoles,
		permissions: permission.New(noKeys, slog.New(slog.DiscardHandler)), steps: []Step{},
	}
	for _, m := range mirrorcheck.MirrorsFromTotals(v.Meta, nil) {
		f.checkMirror(m)
	}
	for s := range v.Meta.StreamsAfter("") {
		f.checkRoles(s)
		for _, ch := range s.Channels {
			if metadata.Delivers(ch) {
				f.checkChannel(s, ch)
			}
		}
	}
	f.checkKeptStreams()
	return f.steps
}

func (f *finder) add(o Object, reason, predicate, do string) {
	f.steps = append(f.steps, Step{Object: o, Reason: reason, What: o.String() + " " + predicate, Do: do})
}

// checkMirror finds a mirror that will withhold its records: it rejects reads while it may lack a Deny of its source. It also
// finds lockouts, which fail a promotion and its drill. A lockout is a Deny in the mirror's policies that may keep clients from
// using the promoted stream.
func (f *finder) checkMirror(m *mirrorcheck.Mirror) {
	const withholding = "which makes 'cluster status' fail, and pauses its channels and mappings"
	mirror := Object{Kind: string(lag.MirrorKind), Name: m.Stream}
	s := f.meta.StreamByName(m.Stream)
	if s == nil { // it is deleted
		return
	}
	set := definition.Of(f.meta, s)
	// The source is not reachable from here. The mirror has copied its Denies, so the mirror's own policies stand in for those
	// of the source. plan.Doubt is why the gateway could not be sure to follow them.
	plan := restrict.Follow(restrict.Source{Set: set, IsComplete: true}, set, nil)
	if t, withholds := m.Withholding(); withholds {
		f.add(mirror, string(lag.Withheld), "withholds its records, "+withholding, t.Do)
	} else if plan.Doubt != nil && !metadata.HasAccepted(s.Stream, metadata.LossPolicies) {
		f.add(mirror, string(lag.Withheld), fmt.Sprintf("will withhold its records, %s, if %v", withholding, plan.Doubt),
			"change that statement at the source before you upgrade a gateway")
	}

	const change = "change that statement, or add --accept-loss " + metadata.LossPolicies + " to the promotion"
	withTLS := restrict.Lockouts(set, policy.Request{TLS: true, Now: f.now})
	for _, l := range withTLS {
		f.add(mirror, "lockout", "will fail the drill and 'mirror promote', because "+l.String(), change)
	}
	if !f.authenticates {
		return
	}
	// Report separately the lockouts that apply only to callers without TLS.
	for _, l := range restrict.Lockouts(set, policy.Request{Now: f.now}) {
		if !slices.Contains(withTLS, l) {
			f.add(mirror, "needs-tls", "will fail a drill or a promotion without TLS, because then "+l.String(), "connect with TLS, or "+change)
		}
	}
}

// checkRoles finds the channels and the mappings that a Deny will pause.
func (f *finder) checkRoles(s *metadata.Stream) {
	if !f.authenticates || metadata.WhyWithheld(s.Stream) != "" { // checkMirror has named such a stream
		return
	}
	for _, d := range f.meta.Deliveries(s) {
		if metadata.IsPulled(d.Kind) { // its clients read with their own permissions
			continue
		}
		delivery := Object{d.Kind, d.Label, s.Name}
		q := permission.Query{
			Resource: permission.Delivery(s.Name, d), Metadata: f.meta,
			Conditions: permission.Conditions{Region: address.DefaultRegion, Now: f.now},
		}
		role, isKnown := f.roleOf(s, d)
		if !isKnown {
			if f.permissions.MayDenyDelivery(q) {
				f.add(delivery, "role-unknown", "will pause if a Deny of reads covers the role of its function",
					"to check that, repeat this command with --roles-file and the gateways' delivery roles file")
			}
		} else if err := f.permissions.CheckDelivery(func() string { return role }, q); err != nil {
			f.add(delivery, string(lag.Denied), "will pause, because a policy denies its reads: "+err.Error(),
				"exempt the role from that Deny before you upgrade a gateway")
		}
	}
}

func (f *finder) roleOf(s *metadata.Stream, d metadata.Delivery) (arn string, isKnown bool) {
	i := slices.IndexFunc(s.Mappings, func(m *pb.Mapping) bool { return m.Id == d.ID })
	if i < 0 {
		return d.Role, true
	}
	settings := s.Mappings[i].Settings
	return pump.RoleARN(f.functionRoles[settings.Function], settings, f.meta.Cluster.GetAccountId()), f.functionRoles != nil
}

func (f *finder) checkChannel(s *metadata.Stream, ch *pb.Channel) {
	channel := Object{metadata.KindChannel, ch.Name, s.Name}
	// The previous release makes a dead letter of each gzip record. An operator's certificate can't read the records themselves.
	if n := metadata.DeadLetters(ch); n > 0 {
		f.add(channel, "dead-letters", "has "+text.Plural(n, "dead letter")+", and will deliver gzip records once the upgrade is finished",
			"if they are gzip records, finish the upgrade, and then run 'shardstream channel redeliver "+ch.Name+"'")
	}
	if n := ch.GetTotals().GetUnknownFields(); n > 0 {
		f.add(channel, string(lag.Dropped), "has dropped "+text.Plural(n, "value")+" of unknown fields, so 'channel status --wait' will fail",
			"add the fields that 'shardstream channel status "+ch.Name+"' names to the schema's properties or to its "+columns.IgnoreKeyword+
				", and run 'channel update --schema'; then give --wait the --accept-loss that its error names")
	}
}

// checkKeptStreams reports a cluster that deletes so many young streams that the previous release purges some of them early.
func (f *finder) checkKeptStreams() {
	// The previous release keeps at most 100 such streams and 5,000 shards, and purges the oldest ones beyond that. The purge of
	// a large stream can leave far fewer shards, so half of that number already counts as reaching the limit.
	const manyStreams, manyShards = 100, 2_500
	streams, shards := 0, 0
	for s := range f.meta.All {
		if metadata.CountsTowardsKeptLimits(f.meta.Cluster, s.Stream) {
			streams++
			shards += len(s.Shards)
		}
	}
	if streams >= manyStreams || shards >= manyShards {
		f.add(Object{Kind: "setting", Name: "keep-deleted"}, "kept-streams",
			fmt.Sprintf("keeps %s with %d shards; at the limit, DeleteStream will fail, and no longer purge the oldest ones",
				text.Plural(streams, "short-lived deleted stream"), shards),
			"lower the brokers' --keep-deleted")
	}
}
