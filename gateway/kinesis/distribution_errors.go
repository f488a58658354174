package kinesis

// AutoNeedsOnDemand returns the error for the record distribution AUTO on a provisioned stream.
func AutoNeedsOnDemand(name string) *Error {
	return Errorf(CodeInvalidArgument, "RecordDistributionStrategy=AUTO is only supported for on-demand streams. Stream %s is using PROVISIONED mode.", name)
}

// AutoHasNoOrder returns the error for a SequenceNumberForOrdering on an AUTO stream.
func AutoHasNoOrder() *Error {
	return Errorf(CodeInvalidArgument, "Stream has SERVICE_DEFINED PartitionKey enabled. SequenceNumberForOrdering must not be provided.")
}
