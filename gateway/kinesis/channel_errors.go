package kinesis

// These texts were recorded on AWS, unless a comment says otherwise.

func ChannelNotFound(id, account string) *Error {
	return Errorf(CodeResourceNotFound, "Channel %s under account %s not found.", shown(id), account)
}

// ChannelState returns the error for an UpdateChannel of a channel that is not ACTIVE.
func ChannelState(name, account, state string) *Error {
	return Errorf(CodeResourceInUse, "Channel %s under account %s not ACTIVE, instead in state %s.", name, account, state)
}

// TooManyChannels returns the error for too many channels of a stream or of an account. The text is ours.
func TooManyChannels(of string, limit int) *Error {
	return Errorf(CodeLimitExceeded, "This request exceeds the limit on the number of channels of %s. Limit: %d.", of, limit)
}

// TooManyChannelTags returns the error for more tags than a channel can have. The text is ours.
func TooManyChannelTags(name, account string, limit int) *Error {
	return Errorf(CodeInvalidArgument, "Channel %s under account %s cannot have more than %d tags.", name, account, limit)
}
