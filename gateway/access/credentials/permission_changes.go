package credentials

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/access/quota"
)

// This file compares two versions of the credentials file. A function named xBeyond returns what its receiver allows, and
// its argument does not. The losses are the gains with the two versions swapped.

// Change lists what a key, a role or a tenant gains and loses with a new file. It has no secrets.
type Change struct {
	Who    string       `json:"who"` // an access key, role/NAME or tenant/NAME
	Gains  []Permission `json:"gains"`
	Losses []Permission `json:"losses"`
}

// Permission is some actions on a target, or something else that the file allows.
type Permission struct {
	Actions []string `json:"actions,omitempty"`
	What    string   `json:"what"`
}

func (r Permission) String() string {
	switch {
	case r.Actions == nil:
		return r.What
	case slices.Equal(r.Actions, streamActions) || slices.Equal(r.Actions, leaseActions) || slices.Equal(r.Actions, accountActions):
		return "all actions on " + r.What
	}
	return strings.ReplaceAll(strings.Join(r.Actions, ", "), actionPrefix, "") + " on " + r.What
}

// Gained returns the gains as text.
func (c Change) Gained() (all []string) {
	for _, r := range c.Gains {
		all = append(all, r.String())
	}
	return all
}

const tenantPrefix = "tenant/"

// ChangesSince compares s with an earlier file. It compares patterns one by one, so it can name a
// gain that several old patterns cover together. It omits no gain.
func (s *Set) ChangesSince(old *Set) []Change {
	gains, losses := s.beyond(old), old.beyond(s)
	everyone := maps.Clone(gains)
	maps.Copy(everyone, losses)
	changes := []Change{}
	for _, who := range slices.Sorted(maps.Keys(everyone)) {
		if len(gains[who])+len(losses[who]) > 0 {
			changes = append(changes, Change{who, append([]Permission{}, gains[who]...), append([]Permission{}, losses[who]...)})
		}
	}
	return changes
}

// Holders returns the sorted keys and roles whose lists allow an action on some resource.
func (s *Set) Holders(action string) (holders []string) {
	for who, rights := range s.beyond(&Set{}) {
		if slices.ContainsFunc(rights, func(r Permission) bool { return slices.Contains(r.Actions, action) }) {
			holders = append(holders, who)
		}
	}
	slices.Sort(holders)
	return holders
}

type permissionList []Permission

func (l *permissionList) addIf(gained bool, format string, args ...any) {
	if gained {
		*l = append(*l, Permission{What: fmt.Sprintf(format, args...)})
	}
}

func (l *permissionList) addAction(action, what string) {
	switch i := slices.IndexFunc(*l, func(r Permission) bool { return r.What == what }); {
	case i < 0:
		*l = append(*l, Permission{[]string{action}, what})
	case !slices.Contains((*l)[i].Actions, action):
		(*l)[i].Actions = append((*l)[i].Actions, action)
	}
}

// noRights are the rights of an entry that a file lacks.
var noRights = rights{actions: []string{}}

// beyond returns what s allows and old does not, by Change.Who.
func (s *Set) beyond(old *Set) map[string]permissionList {
	all := make(map[string]permissionList)
	for key, c := range s.byKey {
		was := old.byKey[key]
		all[key] = append(c.signInBeyond(was), c.listsBeyond(cmp.Or(was, &Credential{rights: noRights}))...)
	}
	for name, r := range s.roles {
		var l permissionList
		was, had := old.roles[name], noRights
		for _, callers := range r.admitsBeyond(was) {
			l.addIf(true, "use by %s", callers)
		}
		if was != nil {
			had = was.rights
			l.addIf(r.maxSession > was.maxSession, "sessions of %s", r.maxSession)
		}
		all[r.Owner] = append(l, (&Credential{rights: r.rights}).listsBeyond(&Credential{rights: had})...)
	}
	for name, was := range old.Tenants.ByName {
		all[tenantPrefix+name] = quotasBeyond(s.Tenants.ByName[name], was)
	}
	return all
}

// signInBeyond compares the identity, the secrets and the expiry of an access key. old is nil for a new key.
func (c *Credential) signInBeyond(old *Credential) (l permissionList) {
	l.addIf(old == nil || c.user != old.user, "access as the user %s", c.user) // policies name users
	if old == nil {
		return l
	}
	now, was := &c.Secret, &old.Secret
	l.addIf(now.Key != was.Key, "access with a different secret key")
	l.addIf(now.Token != was.Token && now.Token != "", "access with a different session token")
	l.addIf(now.Token != was.Token && now.Token == "", "access without a session token")
	l.addIf(!was.Expires.IsZero() && (now.Expires.IsZero() || now.Expires.After(was.Expires)),
		"access after %s", was.Expires.UTC().Format(time.RFC3339))
	return l
}

// listsBeyond compares the actions of a key or a role, and its lists of streams, lease tables and roles.
func (c *Credential) listsBeyond(old *Credential) (l permissionList) {
	if c.user == old.user && c.equal(&old.rights) {
		return nil
	}
	// The file does not name the cluster's account. It may be that of either user, or another one.
	_, mine := c.Principal("")
	_, former := old.Principal("")
	// operates means that the credential becomes unrestricted. unlocks means that it gains the weaker status of
	// IsLocalAndUnrestricted, which suffices to delete a policy that denies it.
	operates, unlocks := false, false
	for _, account := range slices.Compact([]string{mine, former, ""}) {
		for _, action := range allActions {
			kind, targets := c.targets(action, account)
			_, had := old.targets(action, account)
			for _, p := range targets {
				if !anyCovers(had, p) {
					l.addAction(action, strings.TrimSpace(kind+" "+p))
				}
			}
			// A resource policy can allow a change of policies beyond the credential's streams, if the credential has that
			// action unbound (HasActionEverywhere). List that gain separately, unless the action is new anyway, or either file
			// has it for all streams.
			isNewAction := len(targets) > 0 && !old.AllowsAction(action)
			isNamed := isNewAction || slices.Contains(targets, "*") || slices.Contains(had, "*")
			if policy.IsPolicyChange(action) && !isNamed && c.HasActionEverywhere(action) && !old.HasActionEverywhere(action) {
				l.addAction(action, "streams whose policies allow it")
			}
		}
		if c.IsUnrestricted(account) && !old.IsUnrestricted(account) {
			operates = true
		}
		if c.IsLocalAndUnrestricted(account) && !old.IsLocalAndUnrestricted(account) {
			unlocks = true
		}
	}
	l.addIf(operates, "unrestricted access")
	l.addIf(unlocks && !operates, "the deletion of any policy, despite a Deny")
	l.addIf(old.Tenant != "" && c.Tenant != old.Tenant, "calls outside the rates of the tenant %s", old.Tenant)
	return l
}

func (c *rights) equal(to *rights) bool {
	same := func(a, b []string) bool { return (a == nil) == (b == nil) && slices.Equal(a, b) }
	return c.Tenant == to.Tenant && same(c.actions, to.actions) && same(c.streams, to.streams) && same(c.leases, to.leases) &&
		same(c.roles, to.roles) && maps.EqualFunc(c.actionsOn, to.actionsOn, same)
}

// targets returns the patterns of all that the credential may use with an action, and the kind of those targets: roles, leases,
// streams or the account. "*" stands for all. Role names become ARNs with a placeholder account, so that they can be compared
// with patterns of ARNs.
func (c *Credential) targets(action, account string) (kind string, patterns []string) {
	orAll := func(list []string, allByDefault bool) []string {
		if list == nil && allByDefault {
			return []string{"*"}
		}
		return list
	}
	switch {
	case !c.AllowsAction(action):
	case action == passRole && c.roles == nil && c.MayPassRole("", account):
		return "roles", []string{"*"}
	case action == passRole:
		for _, p := range c.roles {
			patterns = append(patterns, RoleARN(p, "ACCOUNT"))
		}
		return "roles", patterns
	case slices.Contains(leaseActions, action):
		return "leases", orAll(c.leases, c.HasLeases("", account))
	case !slices.Contains(accountActions, action):
		return "streams", slices.DeleteFunc(slices.Clone(orAll(c.streams, true)), func(p string) bool { return !c.streamHas(p, action) })
	case c.Allows(action, Resource{Account: true}):
		return "the account", []string{""}
	}
	return "", nil
}

// anyCovers reports whether one of the patterns surely matches all names or ARNs that narrow matches. It compares the six parts
// of an ARN one by one. A name has only one part.
func anyCovers(patterns []string, narrow string) bool {
	return slices.ContainsFunc(patterns, func(wide string) bool {
		return wide == "*" || slices.EqualFunc(strings.SplitN(wide, ":", 6), strings.SplitN(narrow, ":", 6), covers)
	})
}

// quotasBeyond returns how a tenant's quotas have become looser. t is nil if the tenant is gone. That happens in three ways: a
// limit is raised or removed, streams leave the tenant's patterns and so escape its limits, or the patterns cover new streams.
func quotasBeyond(t, old *quota.Tenant) (l permissionList) {
	limitsStreams := false
	for k := range quota.Kinds {
		limit := old.Limits[k]
		if limit == 0 { // it was unlimited
			continue
		}
		limitsStreams = limitsStreams || !k.IsRate()
		isRaised := t != nil && (t.Limits[k] == 0 || t.Limits[k] > limit)
		l.addIf(isRaised, "more than %d %s", limit, k)
	}
	for _, p := range old.Patterns {
		l.addIf(limitsStreams && (t == nil || !anyCovers(t.Patterns, p)), "streams %s outside its quotas", p)
	}
	if t != nil && old.Limits[quota.Streams]+old.Limits[quota.Shards] != 0 { // these confine new shards to the tenant's streams
		for _, p := range t.Patterns {
			l.addIf(!anyCovers(old.Patterns, p), "new shards in streams %s", p)
		}
	}
	return l
}
