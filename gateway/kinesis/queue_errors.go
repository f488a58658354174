package kinesis

// Nobody has recorded AWS's errors for queues. Our texts, here and in package queues, follow those for
// channels where they can.

// CodeThrottling is the class for too many calls of a queue's record operations.
const CodeThrottling = "ThrottlingException"

// QueueState returns the error for a queue that is not ACTIVE as the call requires.
func QueueState(name, account, state string) *Error {
	return Errorf(CodeResourceInUse, "Queue %s under account %s not ACTIVE, instead in state %s.", name, account, state)
}

// AssociationDenied returns the error for a CreateQueue without rights to the stream. As on AWS, the
// text does not name the action.
func AssociationDenied(user, stream string) *Error {
	return Errorf(CodeAccessDenied, "User: %s is not authorized to associate a queue with resource: %s", user, shown(stream))
}

// TooManyQueueTags returns the error for more tags than a queue can have.
func TooManyQueueTags(name, account string, limit int) *Error {
	return Errorf(CodeInvalidArgument, "Queue %s under account %s cannot have more than %d tags.", name, account, limit)
}
