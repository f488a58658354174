package credentials

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/access/quota"
	"shardstream/gateway/kinesis"
	"shardstream/internal/lazy"
	"shardstream/internal/yamlfile"
)

// rightsEntry has the members that keys and identities share.
type rightsEntry struct {
	Tenant  yaml.Node `yaml:"tenant"`
	Actions yaml.Node `yaml:"actions"`
	Streams yaml.Node `yaml:"streams"`
	Leases  yaml.Node `yaml:"leases"`
	Roles   yaml.Node `yaml:"roles"`
	Place   yamlfile.Position
}

func (e *rightsEntry) limits() members {
	return members{"tenant": &e.Tenant, "actions": &e.Actions, "streams": &e.Streams, "leases": &e.Leases, "roles": &e.Roles}
}

const actionPrefix = "kinesis:"

var (
	streamForm    = lazy.Regexp(`^[A-Za-z0-9_.*?-]{1,128}$`)
	leaseForm     = lazy.Regexp(`^[A-Za-z0-9_.*?-]{1,255}$`)
	roleForm      = lazy.Regexp(`^(arn:[^:]+:iam::[^:]+:role/)?[A-Za-z0-9_+=,.@/*?-]{1,512}$`)
	streamARNForm = regexp.MustCompile(`^arn:[^:]+:[^:]+:[^:]*:[^:]*:.+$`)
)

// set reads all rights from an entry. Owner must be set.
func (c *rights) set(e *rightsEntry, tenants *quota.Tenants) error {
	c.place = e.Place
	if yamlfile.IsBlank(e.Tenant) {
		return c.place.WrapAt("tenant", "", missingf(
			"tenant of %s has no value: give it one, or remove the field", c.Owner))
	}
	if err := cmp.Or(
		yamlfile.Value("tenant", e.Tenant, &c.Tenant),
		yamlfile.List("actions", e.Actions, &c.actions), c.setStreams(e.Streams),
		yamlfile.List("leases", e.Leases, &c.leases), yamlfile.List("roles", e.Roles, &c.roles),
	); err != nil {
		return err
	}
	for i, a := range c.actions {
		c.actions[i] = withService(a)
		if !matchesAny(c.actions[i], allActions) {
			return c.place.WrapAt("actions", a, fmt.Errorf(
				"action %q of %s matches no operation; valid ones are for example PutRecord, kinesis:Get*, dynamodb:* and *",
				c.actions[i], c.Owner))
		}
	}
	return cmp.Or(c.checkLists(), c.place.WrapAt("tenant", "", c.joinTenant(tenants)))
}

func withService(action string) string {
	if strings.Contains(action, ":") || action == "*" {
		return action
	}
	return actionPrefix + action
}

func (c *rights) checkLists() error {
	for _, p := range c.streams {
		if !streamForm().MatchString(p) && !streamARNForm.MatchString(p) {
			return c.place.WrapAt("streams", p, fmt.Errorf(
				"stream %q of %s must be a name or an ARN; it may contain the wildcards * and ?", p, c.Owner))
		}
	}
	for _, p := range c.leases {
		if !leaseForm().MatchString(p) {
			return c.place.WrapAt("leases", p, fmt.Errorf(
				"leases %q of %s must be the name of a table; it may contain the wildcards * and ?", p, c.Owner))
		}
	}
	for _, p := range c.roles {
		if !roleForm().MatchString(p) {
			return c.place.WrapAt("roles", p, fmt.Errorf(
				"role %q of %s must be the name or the ARN of a role; it may contain the wildcards * and ?", p, c.Owner))
		}
	}
	return nil
}

// joinTenant gives a key without a list of streams the streams of its tenant.
func (c *rights) joinTenant(tenants *quota.Tenants) error {
	switch t := tenants.ByName[c.Tenant]; {
	case c.Tenant == "":
	case t == nil:
		return missingf("tenant %q of %s is not in the list \"tenants\"", c.Tenant, c.Owner)
	case c.streams == nil && t.Patterns == nil:
		return missingf("%s or its tenant %q needs a list of streams; for all streams, give the key streams: [\"*\"]", c.Owner, t.Name)
	case c.streams == nil:
		c.streams, c.ofTenant = t.Patterns, true
	}
	return nil
}

// checkUnused reports leases and roles that the key's actions make useless. The key still works.
func (c *rights) checkUnused() error {
	switch {
	case len(c.actions) == 0:
	case len(c.leases) > 0 && !slices.ContainsFunc(leaseActions, c.AllowsAction):
		return c.place.WrapAt("leases", "", missingf(
			"%s has leases but no action for them; add dynamodb:* and cloudwatch:PutMetricData to its actions, or remove its leases",
			c.Owner))
	case len(c.roles) > 0 && !c.AllowsAction(passRole):
		return c.place.WrapAt("roles", "", missingf(
			"%s has roles but no action for them; add %s to its actions, or remove its roles", c.Owner, passRole))
	}
	return nil
}

// leaseActions lists the actions to which a list of leases applies.
var leaseActions = []string{
	"cloudwatch:PutMetricData",
	"dynamodb:BatchWriteItem", "dynamodb:CreateTable", "dynamodb:DeleteItem", "dynamodb:DeleteTable",
	"dynamodb:DescribeContinuousBackups", "dynamodb:DescribeTable", "dynamodb:DescribeTimeToLive", "dynamodb:GetItem",
	"dynamodb:ListTables", "dynamodb:ListTagsOfResource", "dynamodb:PutItem", "dynamodb:Query", "dynamodb:Scan",
	"dynamodb:TagResource", "dynamodb:TransactWriteItems", "dynamodb:UntagResource", "dynamodb:UpdateContinuousBackups",
	"dynamodb:UpdateItem", "dynamodb:UpdateTable", "dynamodb:UpdateTimeToLive",
}

// mappingActions lists the actions for event source mappings.
var mappingActions = []string{
	"lambda:CreateEventSourceMapping", "lambda:DeleteEventSourceMapping", "lambda:GetEventSourceMapping", "lambda:ListEventSourceMappings",
	"lambda:ListTags", "lambda:TagResource", "lambda:UntagResource", "lambda:UpdateEventSourceMapping",
}

// accountActions lists the actions that concern no single stream.
var accountActions = []string{
	"kinesis:DescribeAccountSettings", "kinesis:DescribeLimits", "kinesis:ListStreams", "kinesis:UpdateAccountSettings",
}

// Operations returns the operations on the whole account, on mappings, and on applications' leases and metrics.
func Operations() (account, mappings, applications []kinesis.Op) {
	of := func(actions []string) (all []kinesis.Op) {
		for _, action := range actions {
			all = append(all, kinesis.Op(strings.TrimPrefix(action, actionPrefix)))
		}
		return all
	}
	return of(accountActions), of(mappingActions), of(leaseActions)
}

// streamActions lists the actions to which a list of streams applies.
var streamActions = func() (all []string) {
	for _, op := range kinesis.Actions() {
		if action := actionPrefix + string(op); !slices.Contains(accountActions, action) {
			all = append(all, action)
		}
	}
	slices.Sort(all)
	return append(all, mappingActions...)
}()

var (
	otherActions = slices.Concat(accountActions, leaseActions, []string{passRole})
	allActions   = slices.Concat(streamActions, otherActions)
)

// matchesAny reports whether a pattern matches at least one action. Any other pattern is a typo.
func matchesAny(pattern string, actions []string) bool {
	return slices.ContainsFunc(actions, func(action string) bool { return policy.MatchAction(pattern, action) })
}
