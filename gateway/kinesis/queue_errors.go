package kinesis

// Nobody has recorded AWS's errors for queues. The first three texts follow those for channels, and
// the others are our choice.

// CodeThrottling is the class for too many calls of a queue's record operations.
const CodeThrottling = "ThrottlingException"

// QueueExists returns the error for a CreateQueue whose name is in use.
func QueueExists(name, account string) *Error {
	return Errorf(CodeResourceInUse, "Queue %s under account %s already exists.", name, account)
}

// QueueState returns the error for a queue that is not ACTIVE as the call requires.
func QueueState(name, account, state string) *Error {
	return Errorf(CodeResourceInUse, "Queue %s under account %s not ACTIVE, instead in state %s.", name, account, state)
}

// QueueOnProvisioned returns the error for a CreateQueue on a provisioned stream.
func QueueOnProvisioned(name, account string) *Error {
	return Errorf(CodeValidation, "Stream %s under account %s is in Provisioned mode. Queues need On-Demand mode, unless Shardstream runs with --queues-on-provisioned.", name, account)
}

// TooManyChangingQueues returns the error for a CreateQueue while too many queues are CREATING or
// DELETING.
func TooManyChangingQueues(account string, limit int) *Error {
	return Errorf(CodeLimitExceeded, "Limit of %d queues in CREATING or DELETING state exceeded for account %s.", limit, account)
}

// StreamHasQueues returns the error for deleting a stream with queues, or for making it provisioned.
func StreamHasQueues(name, account string) *Error {
	return Errorf(CodeResourceInUse, "Stream %s under account %s has queues. Delete the queues first.", name, account)
}

// InvalidReceiptHandle returns an entry's error for a handle that is unreadable or of another queue.
func InvalidReceiptHandle() *Error {
	return InvalidArgument("The ReceiptHandle is not valid for this queue.")
}

// HiddenTooLong returns an entry's error for a visibility timeout that ends too late.
func HiddenTooLong() *Error {
	return InvalidArgument("A record can be hidden for at most 43200 seconds after it was received.")
}

// RecordNotInFlight returns an entry's error for a record that its handle no longer holds.
func RecordNotInFlight() *Error {
	return InvalidArgument("The record is not in flight with this ReceiptHandle.")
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
