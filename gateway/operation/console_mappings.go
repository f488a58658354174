package operation

import "shardstream/gateway/kinesis"

// MayOnMappings is MayUseMappingsOf for a call of the console, which has no action of Lambda's as its operation.
func (c *Call) MayOnMappings(action kinesis.Op, stream string) bool {
	other := *c
	other.Op = action
	return other.MayUseMappingsOf(c.Mirror.Load(), stream)
}
