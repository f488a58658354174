package kinesis

// AWS has no mirrors, so these texts are our own.

// StreamIsMirror returns the error for a change that only a mirror's source may make.
func StreamIsMirror(name string) *Error {
	return InvalidArgument("Stream " + name + " is a mirror, and is read-only until an operator promotes it.")
}

// StreamIsFenced returns the error for a put to a fenced stream.
func StreamIsFenced(name string) *Error {
	return InvalidArgument("Stream " + name + " is fenced, and takes no puts. Another site may have taken it over.")
}
