package restrict

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis/address"
)

var (
	errUnsupported = errors.New("has a Deny that this cluster can't enforce")
	errExempts     = errors.New("has a NotResource that would exempt the mirror, but not the source")
)

// translator rewrites a policy of the source for the mirror, whose account, name and consumers' ids can differ.
type translator struct {
	ids  *strings.Replacer
	arns []arnPair
}

type arnPair struct{ source, local string }

func newTranslator(source, local definition.Set) translator {
	var t translator
	replacements := []string{source.Account, local.Account}
	// In the policy's JSON, a stream's name ends at a quote, or at the slash of a consumer's ARN. Matching that end leaves other
	// streams alone whose names only begin with the source's name.
	for _, end := range []string{`"`, "/"} {
		replacements = append(replacements, ":stream/"+source.Stream+end, ":stream/"+local.Stream+end)
	}
	for _, r := range source.Resources {
		counterpart, found := local.Find(r.Kind, r.Name)
		if !found {
			continue
		}
		if r.ID != "" {
			replacements = append(replacements, r.ID, counterpart.ID)
		}
		if arn := arnOf(source, r); arn != "" {
			t.arns = append(t.arns, arnPair{arn, arnOf(local, counterpart)})
		}
	}
	t.ids = strings.NewReplacer(replacements...)
	return t
}

// Translate rewrites a policy of one of a stream's resources for a copy of that stream. It fails if the result lacks a Deny.
func Translate(source, local definition.Set, text string) (string, error) {
	return newTranslator(source, local).translate(text)
}

// arnOf returns the ARN of a resource that can have a policy, or "". Policies ignore its region.
func arnOf(set definition.Set, r definition.Resource) string {
	if !r.CanHavePolicy() {
		return ""
	}
	return set.ARN(r, address.DefaultRegion)
}

// translate returns a policy that says about the mirror's resources what text says about their counterparts.
// If the mirror can't enforce a Deny, it returns the other statements with an error.
func (t translator) translate(text string) (_ string, omitted error) {
	if text == "" {
		return "", nil
	}
	original := definition.Statements(text)
	translated := definition.Statements(t.ids.Replace(definition.EncodePolicy(original))) // encoding removes escapes such as \/
	if len(translated) == 0 {
		return "", errUnsupported
	}
	var enforceable []definition.Statement
	for i, s := range translated {
		if err := t.adapt(s, original[i]); err != nil {
			omitted = cmp.Or(omitted, fmt.Errorf("%w (statement %d)", err, i+1))
			continue
		}
		enforceable = append(enforceable, s)
	}
	return definition.EncodePolicy(enforceable), omitted
}

// adapt changes the translated statement s, so that it matches the counterpart of each resource that original matches. It fails
// for a Deny that the mirror can't enforce: one that this cluster can't parse, or one whose NotResource matches only the mirror's
// name. Adding an ARN can widen a list of patterns, but nothing can narrow it.
func (t translator) adapt(s, original definition.Statement) error {
	for _, arn := range t.arns {
		// A pattern such as stream/prod-* may match only one of the two names.
		for _, field := range []string{"Resource", "NotResource"} {
			matchesSource, matchesLocal := matches(original[field], arn.source), matches(s[field], arn.local)
			if matchesSource && !matchesLocal {
				s[field] = append(definition.AsList(s[field]), arn.local)
			}
			if matchesLocal && !matchesSource && field == "NotResource" && isDeny(s) {
				return errExempts
			}
		}
	}
	if _, err := policy.Parse(definition.EncodePolicy([]definition.Statement{s})); err != nil && isDeny(s) {
		return errUnsupported
	}
	return nil
}

func matches(patterns any, arn string) bool {
	return slices.ContainsFunc(definition.AsList(patterns), func(value any) bool {
		pattern, ok := value.(string)
		return ok && policy.MatchARN(pattern, arn)
	})
}
