package kinesis

// These texts were recorded on AWS, unless a comment says otherwise.

func ChannelNotFound(id, account string) *Error {
	return newError(CodeResourceNotFound, "Channel %s under account %s not found.", shown(id), account)
}

// ChannelExists returns the error for a CreateChannel whose name is in use.
func ChannelExists(name, account string) *Error {
	return newError(CodeResourceInUse, "Channel %s under account %s already exists.", name, account)
}

// ChannelState returns the error for an UpdateChannel of a channel that is not ACTIVE.
func ChannelState(name, account, state string) *Error {
	return newError(CodeResourceInUse, "Channel %s under account %s not ACTIVE, instead in state %s.", name, account, state)
}

// ChannelOnProvisioned returns the error for a CreateChannel on a provisioned stream.
func ChannelOnProvisioned(name, account string) *Error {
	return newError(CodeValidation, "Request is invalid. Stream %s under account %s is in Provisioned mode. Please enable On-demand mode to use this feature.", name, account)
}

// TooManyChannelsOfType returns the error for a stream's second channel of a destination type.
func TooManyChannelsOfType(destinationType, streamARN string) *Error {
	return newError(CodeLimitExceeded,
		"This request exceeds the limit on the number of channels with destination type %s that can be associated with stream %s. Limit: 1.", destinationType, streamARN)
}

// TooManyChannels returns the error for too many channels of a stream or of an account. The text is ours.
func TooManyChannels(of string, limit int) *Error {
	return newError(CodeLimitExceeded, "This request exceeds the limit on the number of channels of %s. Limit: %d.", of, limit)
}

// TooManyChannelTags returns the error for more tags than a channel can have. The text is ours.
func TooManyChannelTags(name, account string, limit int) *Error {
	return newError(CodeInvalidArgument, "Channel %s under account %s cannot have more than %d tags.", name, account, limit)
}

// UnusableRole returns the error for a channel's role that the operator has not named.
func UnusableRole() *Error {
	return Validation("Unable to assume the service execution role. Verify that the role exists and the trust policy allows Kinesis service principal and sts:AssumeRole permissions.")
}

// PassRoleDenied returns the error for a caller that may not give a role to a channel. The text is IAM's.
func PassRoleDenied(user, role string) *Error {
	return newError(CodeAccessDenied, "User: %s is not authorized to perform: iam:PassRole on resource: %s because no identity-based policy allows the iam:PassRole action", user, role)
}

// StreamHasChannels returns the error for deleting a stream with channels.
func StreamHasChannels(name, account string) *Error {
	return newError(CodeResourceInUse,
		"Stream %s under account %s cannot be deleted because it is associated with one or more channels. Delete all associated channels before deleting the stream.", name, account)
}
