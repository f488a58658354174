// Package credentials parses credentials files, which list access keys and roles with their permissions, and derives the
// temporary credentials of roles.
//
// An entry is one access key, role, issuer or tenant of the file. A member is a field of an entry. An entry's lists (actions,
// streams, leases and roles) limit what it may do. For these lists, nil means that the field is absent and its default applies,
// while an empty list allows nothing. A role in the list "identities" is an IAM-style role, which callers assume for a session.
// The list "roles" of an entry names delivery roles, which it may give to channels and mappings.
//
// A gateway reloads the file while it runs, and may see it mistyped or half written. A revocation must then still take effect,
// and a mistake must not grant anything. So there are two kinds of mistakes:
//   - A missing value affects only its entry (Set.Missing). The rest of the file applies, but nobody gains a permission.
//   - Any other mistake makes Set.Next fail. Set.Revoke then keeps only the entries that the new text has left unchanged.
//
// A gain is a permission that a new file grants and the previous one did not. A loss is the reverse.
package credentials

import (
	"strings"

	"shardstream/gateway/access/issuer"
	"shardstream/gateway/access/quota"
	"shardstream/gateway/access/sigv4"
	"shardstream/internal/reload"
	"shardstream/internal/yamlfile"
)

// Set is the content of a credentials file. It is immutable once parsed, except for its cache of sessions.
type Set struct {
	Tenants quota.Tenants
	Issuers []issuer.Config
	// Missing lists what the file lacks: a value, a secret that nobody else knows, or a limit on who may assume a role.
	// The affected key, issuer or role is disabled.
	Missing []error
	// Warnings lists what is valid, but probably a mistake. Each begins with its line, and has no secret.
	Warnings []string
	// WeakSecrets has a warning for each secret that is easy to guess. It tells an attacker which key to try, so it is only
	// for someone who can read the file. Warnings, in contrast, reach the log, the console and an alert.
	WeakSecrets []string
	// Changes compares the set with the one that it has replaced. It is nil for the first set.
	Changes []Change

	byKey    map[string]*Credential
	roles    map[string]*role // by name
	sessions sessionCache
	settings Settings
	sources  reload.Sources
	places   map[entryID]yamlfile.Position // of the issuers and the tenants

	// Next compares a changed file with these.
	text     []byte
	previous []byte                  // the text that text has replaced
	limits   map[entryID]entryLimits // see limitsToRemember
	// expectsMarker means that the last valid file, or a later one, ended with endMarker.
	expectsMarker bool
}

// Find returns the credential of an access key of the file, nil if there is none.
func (s *Set) Find(accessKey []byte) *Credential { return s.byKey[string(accessKey)] }

func (s *Set) Len() int { return len(s.byKey) }

func (s *Set) HasRoles() bool { return len(s.roles) > 0 }

// HasOwner reports whether the file has the access key or the role of a Credential.Owner.
func (s *Set) HasOwner(owner string) bool {
	role, isRole := strings.CutPrefix(owner, rolePrefix)
	return s.byKey[owner] != nil || (isRole && s.roles[role] != nil)
}

// Credential is an access key with its permissions.
type Credential struct {
	AccessKey string
	Secret    sigv4.Secret
	Session   *Session // nil for a key of the file
	rights

	user       string // name or ARN; "" for a session
	secretFile string // "" if the secret is in the credentials file
}

// rights are the same for keys and roles.
type rights struct {
	// Owner is the access key, or role/NAME. Limits and metrics use it, because a caller can start any
	// number of sessions.
	Owner  string
	Tenant string // name of the tenant whose rates the key shares; "" if none

	actions []string // SERVICE:PATTERN; nil allows all
	streams []string // patterns of names or ARNs; nil allows all
	leases  []string // patterns of applications' names; see HasLeases
	roles   []string // patterns of roles' names or ARNs; see MayPassRole

	actionsOn map[string][]string // by pattern of streams; nil if streams is a plain list
	ofTenant  bool                // streams is the tenant's list
	place     yamlfile.Position
}

// Resource is the target of a call: a stream, a consumer, a queue, a channel, or the whole account.
type Resource struct {
	Name   string // the stream's name; "" if unknown
	ARN    string // of the stream, the consumer, the queue or the channel
	Stream string // ARN of the stream
	// Account means that the operation is about the whole account, as ListStreams is.
	Account bool
}

// Principal returns the caller's ARN and account. A user without an ARN in the credentials file
// belongs to the given account.
func (c *Credential) Principal(account string) (arn, of string) {
	if c.Session != nil {
		return "arn:aws:sts::" + account + ":assumed-role/" + c.Session.Role + "/" + c.Session.Name, account
	}
	if !c.hasARN() {
		return "arn:aws:iam::" + account + ":user/" + c.user, account
	}
	return c.user, strings.SplitN(c.user, ":", 6)[4]
}

func (c *Credential) hasARN() bool { return strings.HasPrefix(c.user, "arn:") }

// IsLocalAndUnrestricted reports whether the credential belongs to this account and has no restrictions.
func (c *Credential) IsLocalAndUnrestricted(account string) bool {
	if c.actions != nil || c.streams != nil {
		return false
	}
	if !c.hasARN() {
		return true
	}
	_, of := c.Principal(account)
	return of == account
}

// IsUnrestricted is like IsLocalAndUnrestricted, but also requires that the credential has no tenant and no list of leases or roles.
func (c *Credential) IsUnrestricted(account string) bool {
	return c.IsLocalAndUnrestricted(account) && c.Tenant == "" && c.leases == nil && c.roles == nil
}
