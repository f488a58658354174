package policy

import (
	"net/netip"
	"strconv"
	"strings"
	"time"

	"shardstream/stream"
)

// kind is the type of a condition key. An operator accepts a set of kinds.
type kind uint8

const (
	kindString kind = 1 << iota
	kindARN
	kindBool
	kindAddress
	kindDate
)

// fact is the value of a condition key in one request. The key's kind selects the field. Strings, ARNs
// and Booleans use text. The zero fact means that the request lacks the key.
type fact struct {
	text    string
	address netip.Addr
	date    time.Time
}

func (f fact) isMissing() bool { return f.text == "" && !f.address.IsValid() && f.date.IsZero() }

type key struct {
	kind kind
	of   func(Request) fact
}

// keys has the condition keys by their names in lower case. Any other key is unknown, not missing:
// AWS might send it, and a missing key satisfies negated operators and IfExists.
var keys = map[string]key{
	"aws:securetransport":       {kindBool, func(r Request) fact { return fact{text: strconv.FormatBool(r.TLS)} }},
	"aws:sourceip":              {kindAddress, func(r Request) fact { return fact{address: r.Source.Unmap().WithZone("")} }},
	"aws:principalarn":          {kindARN, func(r Request) fact { return fact{text: principalARN(r)} }},
	"aws:principalaccount":      {kindString, func(r Request) fact { return fact{text: r.Account} }},
	"aws:principaltype":         {kindString, func(r Request) fact { return fact{text: principalType(r)} }},
	"aws:username":              {kindString, func(r Request) fact { return fact{text: userName(r)} }},
	"aws:resourceaccount":       {kindString, func(r Request) fact { return fact{text: r.ResourceAccount} }},
	"aws:currenttime":           {kindDate, func(r Request) fact { return inSeconds(r.Now) }},
	"aws:epochtime":             {kindDate, func(r Request) fact { return inSeconds(r.Now) }},
	"aws:tokenissuetime":        {kindDate, func(r Request) fact { return inSeconds(r.TokenIssued) }},
	"aws:principalisawsservice": {kindBool, func(Request) fact { return fact{text: "false"} }},
	"aws:viaawsservice":         {kindBool, func(Request) fact { return fact{text: "false"} }},
}

// connectionKeys has the keys that describe how a request has reached the service, including those that only AWS can evaluate.
var connectionKeys = map[string]bool{
	"aws:securetransport": true, "aws:sourceip": true, "aws:vpcsourceip": true,
	"aws:sourcevpc": true, "aws:sourcevpcarn": true, "aws:sourcevpce": true,
	"aws:vpceaccount": true, "aws:vpceorgid": true, "aws:vpceorgpaths": true,
}

// varies reports whether a key can have another value than f in another request of the same key or role.
func varies(name string, f fact) bool {
	name = strings.ToLower(name)
	return name == "aws:securetransport" || name == "aws:sourceip" || !f.date.IsZero()
}

func inSeconds(t time.Time) fact { return fact{date: t.Truncate(time.Second)} }

// splitARN returns the six parts of an ARN. The last part may contain colons.
func splitARN(arn string) (parts [6]string, ok bool) {
	for i := range len(parts) - 1 {
		if parts[i], arn, ok = strings.Cut(arn, ":"); !ok {
			return parts, false
		}
	}
	parts[5] = arn
	return parts, true
}

func AccountOf(arn string) string {
	parts, _ := splitARN(arn)
	return parts[4]
}

// identity splits the last part of the caller's ARN, such as user/team/alice, at the first slash.
func identity(r Request) (class, path string) {
	parts, _ := splitARN(r.Principal)
	class, path, _ = strings.Cut(parts[5], "/")
	return class, path
}

// withoutRolePath removes the path from the ARN of a role, whose name is unique in its account.
func withoutRolePath(arn string) string {
	owner, path, isRole := strings.Cut(arn, ":role/")
	if !isRole || !strings.Contains(path, "/") {
		return arn
	}
	return owner + ":role/" + lastPart(path, '/')
}

// principalARN returns the role's ARN without its path for a session or a delivery, and otherwise the caller's ARN.
func principalARN(r Request) string {
	if class, path := identity(r); class == "assumed-role" {
		role, _, _ := strings.Cut(path, "/")
		return "arn:aws:iam::" + r.Account + ":role/" + role
	}
	if r.NoConnection {
		return withoutRolePath(stream.PlainARN(r.Principal))
	}
	return stream.PlainARN(r.Principal)
}

func principalType(r Request) string {
	switch class, _ := identity(r); class {
	case "root":
		return "Account"
	case "assumed-role", "role": // an access key may have a role's ARN as its user
		return "AssumedRole"
	case "federated-user":
		return "FederatedUser"
	}
	return "User"
}

// userName returns the name of a user without its path, and "" for all other callers.
func userName(r Request) string {
	if class, path := identity(r); class == "user" {
		return lastPart(path, '/')
	}
	return ""
}
