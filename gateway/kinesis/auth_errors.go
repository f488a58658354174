package kinesis

import "strings"

// We have never recorded these errors from Kinesis. The texts about signatures come from DynamoDB,
// which has the same front end. The texts about access come from IAM.

// BadSignatureDate returns the error for a date that cannot be parsed.
func BadSignatureDate(date string) *Error {
	return newError(CodeIncompleteSignature, "Date must be in ISO-8601 'basic format'. Got '%s'. See http://en.wikipedia.org/wiki/ISO_8601", date)
}

// BadExpires returns the error for an invalid X-Amz-Expires. The text is our own.
func BadExpires() *Error {
	return newError(CodeIncompleteSignature, "X-Amz-Expires must be a number of seconds from 0 to 604800.")
}

// HostNotSigned returns the error for a signature that does not cover the host.
func HostNotSigned() *Error {
	return newError(CodeInvalidSignature, "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.")
}

// TargetNotSigned returns the error for a signature that does not cover the operation. The text is our own.
func TargetNotSigned() *Error {
	return newError(CodeInvalidSignature, "'X-Amz-Target' must be a 'SignedHeader' in the AWS Authorization.")
}

// UnsupportedAlgorithm returns the error for a signature that does not use AWS4-HMAC-SHA256.
func UnsupportedAlgorithm(algorithm string) *Error {
	return newError(CodeIncompleteSignature, "Unsupported AWS 'algorithm': '%s' (only AWS4-HMAC-SHA256 for now). ", algorithm)
}

// MalformedCredential returns the error for a credential without five parts.
func MalformedCredential(credential string) *Error {
	return newError(CodeIncompleteSignature, "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got '%s'", credential)
}

// ScopeFaults holds the wrong parts of a credential's scope, as sent. A correct part is
// "".
type ScopeFaults struct{ Region, Service, Terminator, Day string }

// WrongScope returns the error for a signature for another region, service or day. date
// is the request's time in the format YYYYMMDD'T'HHMMSS'Z'.
func WrongScope(f ScopeFaults, service, date string) *Error {
	var b strings.Builder
	if f.Region != "" {
		b.WriteString("Credential should be scoped to a valid region, not '" + f.Region + "'. ")
	}
	if f.Service != "" {
		b.WriteString("Credential should be scoped to correct service: '" + service + "'. ")
	}
	if f.Terminator != "" {
		b.WriteString("Credential should be scoped with a valid terminator: 'aws4_request', not '" + f.Terminator + "'. ")
	}
	if f.Day != "" {
		b.WriteString("Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '" +
			f.Day + "' != '" + date[:len("20060102")] + "', from '" + date + "'.")
	}
	return newError(CodeInvalidSignature, "%s", b.String())
}

// AccessDenied returns the error for a call that no policy allows.
func AccessDenied(user string, op Op, resource string) *Error {
	return accessDenied(user, op, resource, "because no identity-based policy allows the "+op.Action()+" action")
}

// AccessNotShared returns the error for a caller of another account whom the resource's
// policy does not allow.
func AccessNotShared(user string, op Op, resource string) *Error {
	return accessDenied(user, op, resource, "because no resource-based policy allows the "+op.Action()+" action")
}

// AccessForbidden returns the error for a call that the resource's policy denies.
func AccessForbidden(user string, op Op, resource string) *Error {
	return accessDenied(user, op, resource, "with an explicit deny in a resource-based policy")
}

// RecordsWithheld returns the error for a read of a mirror that can't follow the policies of its source. The text is our own.
func RecordsWithheld(user string, op Op, resource string) *Error {
	return accessDenied(user, op, resource, "because the mirror can't follow the policies of its source: see 'shardstream mirror status'")
}

// FullNameNeeded returns the error for a change of a policy that only a pattern such as Put* matches.
// The text is our own.
func FullNameNeeded(user string, op Op, resource string) *Error {
	return accessDenied(user, op, resource, "because the access key's actions must name "+string(op)+" in full")
}

// DenyWouldEnd returns the error for a deletion that would also delete a Deny in the policy of holder.
// The text is our own.
func DenyWouldEnd(user string, op Op, resource, holder string) *Error {
	return accessDenied(user, op, resource, "because that would remove an explicit deny, which needs the kinesis:DeleteResourcePolicy action on "+shown(holder))
}

func accessDenied(user string, op Op, resource, why string) *Error {
	return newError(CodeAccessDenied, "User: %s is not authorized to perform: %s on resource: %s %s", user, op.Action(), shown(resource), why)
}

// isForeign reports whether the operation belongs to another service, as "dynamodb:Scan" does.
func (op Op) isForeign() bool { return strings.Contains(string(op), ":") }

// Action returns the operation as lists and policies name it.
func (op Op) Action() string {
	if op.isForeign() {
		return string(op)
	}
	return "kinesis:" + string(op)
}
