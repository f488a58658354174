package operate

import (
	"fmt"
	"os"
	"regexp"
	"slices"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/operation"
	"shardstream/internal/values"
)

// policyCheckFlags belongs to `access check`.
type policyCheckFlags struct {
	Policy   string `placeholder:"FILE" env:"-" and:"policy" help:"Also check this resource policy, for example for a misspelt Deny."`
	Resource string `placeholder:"ARN" env:"-" and:"policy" help:"The stream, consumer or queue that gets the policy."`
}

// policyOwnerForm matches the ARN of a resource that can have a policy. Its first group is the account.
var policyOwnerForm = regexp.MustCompile(`^arn:aws[-a-z]*:kinesis:[-a-z0-9]+:(\d{12}):(stream|queue)/[\w.-]+(/consumer/[\w.-]+:\d+)?$`)

// policyWarnings returns the warnings that a gateway with these keys would have about the policy.
func (f policyCheckFlags) policyWarnings(keys *credentials.Set) (warnings []string, _ error) {
	if f.Policy == "" && f.Resource == "" {
		return nil, nil
	}
	owner := policyOwnerForm.FindStringSubmatch(f.Resource)
	if owner == nil {
		return nil, cli.Usagef("--resource %s: want an ARN such as arn:aws:kinesis:us-east-1:000000000000:stream/orders", f.Resource)
	}
	text, err := os.ReadFile(f.Policy)
	if err != nil {
		return nil, fmt.Errorf("--policy: %w", err)
	}
	d, err := policy.Parse(string(values.TextOf(text)))
	if err != nil {
		return nil, fmt.Errorf("--policy %s: %w", f.Policy, err)
	}
	scope := operation.PolicyScope(f.Resource, owner[1])
	scope.Callers, scope.PartsUnknown = keys.Callers(owner[1]), true
	for _, warning := range slices.Concat(d.Warnings(), d.Unmatched(scope)) {
		warnings = append(warnings, f.Policy+": "+warning)
	}
	return warnings, nil
}
