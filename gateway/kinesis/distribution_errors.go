package kinesis

// AutoNeedsOnDemand returns the error for the record distribution AUTO on a provisioned stream.
func AutoNeedsOnDemand(name string) *Error {
	return Errorf(CodeInvalidArgument, "RecordDistributionStrategy=AUTO is only supported for on-demand streams. Stream %s is using PROVISIONED mode.", name)
}

// AutoPreventsProvisioned returns the error for making an AUTO stream provisioned. AWS's answer is unknown.
func AutoPreventsProvisioned(name string) *Error {
	return Errorf(CodeInvalidArgument, "RecordDistributionStrategy=AUTO is only supported for on-demand streams. Switch stream %s to USER_PARTITION_KEY first.", name)
}

// AutoHasNoOrder returns the error for a SequenceNumberForOrdering on an AUTO stream.
func AutoHasNoOrder() *Error {
	return Errorf(CodeInvalidArgument, "Stream has SERVICE_DEFINED PartitionKey enabled. SequenceNumberForOrdering must not be provided.")
}
