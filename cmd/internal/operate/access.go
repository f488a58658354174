package operate

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/access/policy"
	"shardstream/internal/values"
)

// AccessCmd is `shardstream access`.
type AccessCmd struct {
	CreateKey accessCreateKeyCmd `cmd:"" help:"Generate an access key for a reader, a writer, a KCL application or an administrator. Needs no server."`
	Check     accessCheckCmd     `cmd:"" help:"Check a credentials file before it goes live. Needs no server."`
	Explain   accessExplainCmd   `cmd:"" help:"Show what an access key or a role may do with a stream, and why."`
}

type accessCheckCmd struct {
	cli.JSONFlag
	policyCheckFlags
	File               string  `arg:"" help:"The credentials file."`
	Against            *string `placeholder:"OLD" env:"-" help:"List the permissions that each access key, role and tenant gains and loses, compared with this file."`
	KubernetesAudience string  `placeholder:"NAME" help:"The value of the same flag on the gateways, if it is set there."`
	SkipFiles          bool    `env:"-" help:"Do not read any secret-key-file, ca-file or jwks-file, because only the gateways have them."`
}

func (accessCheckCmd) Help() string {
	return `The exit status is 1 if a gateway would refuse to start with the file, or would refuse the policy. With only warnings or
new permissions, it is 0. The output has no secrets.

Examples:
  shardstream access check keys.yaml
  shardstream access check keys.new.yaml --against /etc/shardstream/keys.yaml`
}

type accessCheckResult struct {
	Valid    bool                 `json:"valid"`
	Errors   []string             `json:"errors"`
	Warnings []string             `json:"warnings"`
	Changes  []credentials.Change `json:"changes,omitzero"` // nil without --against

	WeakSecrets []string `json:"weakSecrets,omitempty"` // separate, because scripts may fail on any entry in Warnings
	MayTrim     []string `json:"mayTrim,omitempty"`     // the keys and roles that may delete, and so trim, a stream
}

// readCredentials returns a file's content, or its mistakes.
func readCredentials(path string, settings credentials.Settings) (s *credentials.Set, mistakes []string) {
	text, err := os.ReadFile(path)
	if err == nil {
		s, err = settings.ParseIncomplete(text)
	}
	if err != nil {
		return nil, []string{err.Error()}
	}
	for _, value := range s.Missing {
		mistakes = append(mistakes, value.Error())
	}
	return s, mistakes
}

func (c *accessCheckCmd) Run(e *cli.Env) error {
	if c.Against != nil && *c.Against == "" { // with an unset variable, a script would see no gains
		return cli.Usagef("--against is empty: give the file that is in use")
	}
	// Relative paths of both files begin beside the new file, because it is meant to take the place of the old one.
	settings := credentials.Settings{Dir: filepath.Dir(c.File), KubernetesAudience: c.KubernetesAudience, CheckFiles: !c.SkipFiles}
	s, mistakes := readCredentials(c.File, settings)
	if mistakes != nil {
		return c.reject(e, c.File, mistakes)
	}
	ofPolicy, mistakes, err := c.checkPolicy(s)
	if err != nil {
		return err
	}
	if mistakes != nil {
		return c.reject(e, "--policy "+c.Policy, mistakes)
	}
	r := accessCheckResult{Valid: true, Errors: []string{}, Warnings: []string{}}
	r.WeakSecrets = s.WeakSecrets
	for _, weak := range s.WeakSecrets {
		fmt.Fprintf(e.Stderr, "warning: %s; replace the key with one from 'shardstream access create-key'\n", weak)
	}
	r.Warnings = append(r.Warnings, s.Warnings...)
	r.Warnings = append(r.Warnings, ofPolicy...)
	if c.Against != nil {
		settings.Baseline = true
		old, mistakes := readCredentials(*c.Against, settings)
		if mistakes != nil {
			return fmt.Errorf("--against %s: %s; compare with the last valid file", *c.Against, strings.Join(mistakes, "; "))
		}
		r.Changes = s.ChangesSince(old)
		if err := s.CheckRestrictions(old); err != nil {
			r.Warnings = append(r.Warnings, "a running gateway would grant no new permission, because "+err.Error())
		}
	}
	r.MayTrim = s.Holders("kinesis:DeleteStream")
	if len(r.MayTrim) > 0 && !c.JSON {
		fmt.Fprintf(e.Stderr, "note: %s These keys and roles have that permission: %s\n", permission.TrimNote, strings.Join(r.MayTrim, ", "))
	}
	return c.Print(e, r, func(w io.Writer) { r.show(w, c.File, c.Policy, len(ofPolicy)) })
}

// reject prints the result for a file with mistakes, and returns them as an error.
func (c *accessCheckCmd) reject(e *cli.Env, file string, mistakes []string) error {
	if err := c.Print(e, accessCheckResult{Errors: mistakes, Warnings: []string{}}, func(io.Writer) {}); err != nil {
		return err
	}
	return fmt.Errorf("%s: %s", file, strings.Join(mistakes, "; "))
}

func (r accessCheckResult) show(w io.Writer, file, policy string, policyWarnings int) {
	fmt.Fprintln(w, file, "is valid")
	if policy != "" && policyWarnings == 0 {
		fmt.Fprintln(w, policy, "has no warnings")
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
	if r.Changes != nil && len(r.Changes) == 0 {
		fmt.Fprintln(w, "nobody gains or loses a right")
	}
	for _, change := range r.Changes {
		for _, right := range change.Gains {
			fmt.Fprintf(w, "%s\tgains\t%s\n", change.Who, right)
		}
		for _, right := range change.Losses {
			fmt.Fprintf(w, "%s\tloses\t%s\n", change.Who, right)
		}
	}
}

// policyCheckFlags name a resource policy that `access check` checks together with the credentials file.
type policyCheckFlags struct {
	Policy   string `placeholder:"FILE" env:"-" and:"policy" help:"Also check this resource policy, for example for a misspelt Deny."`
	Resource string `placeholder:"ARN" env:"-" and:"policy" help:"The stream, consumer or queue that gets the policy."`
}

// policyOwnerForm matches the ARN of a resource that can have a policy. Its first group is the account.
var policyOwnerForm = regexp.MustCompile(`^arn:aws[-a-z]*:kinesis:[-a-z0-9]+:(\d{12}):(stream|queue)/[\w.-]+(/consumer/[\w.-]+:\d+)?$`)

// checkPolicy returns the warnings that a gateway with these keys would have about the policy, or why it would refuse the
// policy.
//
// It looks for names that match nothing in two passes. The first pass does not know the callers, and what it finds makes a
// gateway refuse the policy. The second pass adds the callers of the credentials file. An unknown principal is only a warning,
// because an operator may attach a Deny before creating the key.
func (f policyCheckFlags) checkPolicy(keys *credentials.Set) (warnings, mistakes []string, _ error) {
	if f.Policy == "" && f.Resource == "" {
		return nil, nil, nil
	}
	owner := policyOwnerForm.FindStringSubmatch(f.Resource)
	if owner == nil {
		return nil, nil, cli.Usagef("--resource %s: want an ARN such as arn:aws:kinesis:us-east-1:000000000000:stream/orders", f.Resource)
	}
	text, err := os.ReadFile(f.Policy)
	if err != nil {
		return nil, nil, fmt.Errorf("--policy: %w", err)
	}
	d, err := policy.Parse(string(values.TextOf(text)))
	if err != nil {
		return nil, []string{err.Error()}, nil
	}
	scope := permission.PolicyScope(f.Resource, owner[1])
	scope.PartsUnknown = true // this command asks no server which consumers or shards the resource has
	mistakes = d.Unmatched(scope)
	if mistakes != nil {
		return nil, mistakes, nil
	}
	scope.Callers = keys.Callers(owner[1])
	for _, warning := range slices.Concat(d.Warnings(), d.Unmatched(scope)) {
		warnings = append(warnings, f.Policy+": "+warning)
	}
	return warnings, nil, nil
}
