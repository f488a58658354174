package credentials

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"shardstream/gateway/access/policy"
)

// Decision is the result of a credential's lists, with the part of the file that decides it. Making a Decision allocates no
// memory, because requests need one. Only Line and String do the work of explaining it.
type Decision struct {
	Allowed bool
	Member  string // actions, streams, tenant, leases, roles or user; "" if the entry has no list that applies
	Pattern string // the item of Member that matches, if any

	of   *rights
	says string // replaces the usual words of String
}

// Line returns the line of the credentials file that decides.
func (g Decision) Line() int {
	if g.of == nil {
		return 0
	}
	at := g.of.place // the file may have an action without its prefix
	return max(at.LineOf(g.Member, g.Pattern), at.LineOf(g.Member, strings.TrimPrefix(g.Pattern, actionPrefix)))
}

// String returns the reason without its line, such as "streams of WRITER has orders".
func (g Decision) String() string {
	switch {
	case g.of == nil:
		return ""
	case g.says != "":
		return g.of.Owner + " " + g.says
	case g.Member == "":
		return g.of.Owner + " has no list that limits this"
	}
	list := g.Member + " of " + g.of.Owner
	if g.Member == "tenant" {
		list = "streams of the tenant " + g.of.Tenant
	}
	switch {
	case g.Allowed:
		return fmt.Sprintf("%s has %s", list, g.Pattern)
	case g.Pattern != "":
		return fmt.Sprintf("%s has %s, but not with this action", list, g.Pattern)
	}
	return list + " has no entry that matches"
}

func (c *rights) search(member string, list []string, matches func(pattern string) bool) Decision {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return Decision{Allowed: true, Member: member, Pattern: list[i], of: c}
	}
	return Decision{Member: member, of: c}
}

// AllowsAction reports whether the credential's lists allow an action. It does not ask for which resource.
func (c *rights) AllowsAction(action string) bool { return c.WhyAction(action).Allowed }

// WhyAction is AllowsAction with its reason. If the entry gives each stream its own actions, an action on streams must also come
// with at least one of those streams.
func (c *rights) WhyAction(action string) Decision {
	g := c.inActions(action)
	if !g.Allowed || c.actionsOn == nil || slices.Contains(otherActions, action) {
		return g
	}
	return c.search("streams", c.streams, func(p string) bool { return c.streamHas(p, action) })
}

// HasActionEverywhere reports whether the credential has an action that is not bound to some of its streams.
func (c *rights) HasActionEverywhere(action string) bool {
	return c.actionsOn == nil && c.inActions(action).Allowed
}

func (c *rights) inActions(action string) Decision {
	if c.actions == nil {
		return Decision{Allowed: true, of: c}
	}
	return c.search("actions", c.actions, func(p string) bool { return policy.Grants(p, action) })
}

// LacksFullName reports whether the credential is denied an action although one of its patterns matches the action's name. That
// happens for changes of a policy, which a partial pattern such as Put* does not grant (see policy.Grants).
func (c *Credential) LacksFullName(action string) bool {
	matches := func(p string) bool { return policy.MatchAction(p, action) }
	if !c.inActions(action).Allowed {
		return slices.ContainsFunc(c.actions, matches)
	}
	ofStream := func(p string) bool { return slices.ContainsFunc(c.actionsOn[p], matches) }
	return !c.AllowsAction(action) && slices.ContainsFunc(c.streams, ofStream)
}

// Allows reports whether the credential's lists allow an action, such as
// kinesis:PutRecord. If the credential has a list of streams, it may call an operation on
// the whole account only if it also has a list of actions that contains the operation.
func (c *Credential) Allows(action string, r Resource) bool { return c.Why(action, r).Allowed }

// Why is Allows with its reason.
func (c *Credential) Why(action string, r Resource) Decision {
	g := c.inActions(action)
	switch {
	case !g.Allowed || c.streams == nil:
		return g
	case r.Account && c.actions == nil:
		return Decision{Member: c.streamsMember(), of: &c.rights, says: "is limited to streams, and has no list of actions with this one"}
	case r.Account && c.Tenant != "" && action == "kinesis:UpdateAccountSettings":
		return Decision{Member: "tenant", of: &c.rights, says: "has a tenant, and the account's settings apply to all tenants"}
	case r.Account:
		return g
	}
	g = Decision{Member: c.streamsMember(), of: &c.rights}
	for _, p := range c.streams {
		if !r.matches(p) {
			continue
		}
		if c.streamHas(p, action) {
			g.Allowed, g.Pattern = true, p
			break
		}
		g.Pattern = cmp.Or(g.Pattern, p)
	}
	return g
}

func (r Resource) matches(pattern string) bool {
	if !strings.HasPrefix(pattern, "arn:") {
		return policy.Match(pattern, r.Name)
	}
	return policy.MatchARN(pattern, r.ARN) || policy.MatchARN(pattern, r.Stream)
}

func (c *rights) streamsMember() string {
	if c.ofTenant {
		return "tenant"
	}
	return "streams"
}

// HasLeases reports whether the credential may use an application's lease table and metrics. An entry without a list of leases
// may use all tables if it has no list of streams and belongs to the cluster's account. Otherwise it may use none.
func (c *Credential) HasLeases(application, account string) bool {
	return c.WhyLeases(application, account).Allowed
}

// WhyLeases is HasLeases with its reason.
func (c *Credential) WhyLeases(application, account string) Decision {
	if c.leases == nil {
		return c.withoutList(account, "is limited to streams, and has no list of leases")
	}
	return c.search("leases", c.leases, func(p string) bool { return policy.Match(p, application) })
}

// withoutList decides on leases or roles if the entry does not list them.
func (c *Credential) withoutList(account, ifLimited string) Decision {
	if c.streams != nil {
		return Decision{Member: c.streamsMember(), of: &c.rights, says: ifLimited}
	}
	if _, of := c.Principal(account); of != account {
		return Decision{Member: "user", of: &c.rights, says: "belongs to another account, and has no list that allows this"}
	}
	return Decision{Allowed: true, of: &c.rights}
}

// passRole is the action that lets a caller give a role to a channel.
const passRole = "iam:PassRole"

// MayPassRole reports whether the credential may give a delivery role to a channel. A role can write to buckets. So an entry
// without a list of roles may pass one only if it has no list of streams and belongs to the cluster's account.
func (c *Credential) MayPassRole(arn, account string) bool {
	return c.WhyPassRole(arn, account).Allowed
}

// WhyPassRole is MayPassRole with its reason.
func (c *Credential) WhyPassRole(arn, account string) Decision {
	if g := c.WhyAction(passRole); !g.Allowed {
		return g
	}
	if c.roles == nil {
		return c.withoutList(account, "is limited to streams, and has no list of roles")
	}
	return c.search("roles", c.roles, func(p string) bool { return policy.Match(RoleARN(p, account), arn) })
}

// RoleARN returns the ARN of a role that is given by its name or its ARN. For a pattern, it returns a pattern of ARNs.
func RoleARN(item, account string) string {
	if strings.HasPrefix(item, "arn:") {
		return item
	}
	return "arn:aws:iam::" + account + ":role/" + item
}
