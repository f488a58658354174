package kinesis

import "strings"

// AccessDenied returns the error for a call that no policy allows.
func AccessDenied(user string, op Op, resource string) *Error {
	return NotAuthorized(user, op, resource, "because no identity-based policy allows the "+op.Action()+" action")
}

// NotAuthorized returns IAM's error for a denied call. why ends its sentence.
func NotAuthorized(user string, op Op, resource, why string) *Error {
	return Errorf(CodeAccessDenied, "User: %s is not authorized to perform: %s on resource: %s %s", user, op.Action(), shown(resource), why)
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
