package kinesis

// TargetAboveDouble returns the error for an UpdateShardCount to more than twice the number
// of open shards.
func TargetAboveDouble(open, target int32) *Error {
	return Errorf(CodeInvalidArgument, "UpdateShardCount cannot scale up over double your current open shard count. Current open shard count: %d Target shard count: %d", open, target)
}

// TargetBelowHalf returns the error for an UpdateShardCount to less than half the number
// of open shards.
func TargetBelowHalf(open, target int32) *Error {
	return Errorf(CodeInvalidArgument, "UpdateShardCount cannot scale down below half your current open shard count. Current open shard count: %d Target shard count: %d", open, target)
}
