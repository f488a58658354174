package console

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
)

func listPolicyWarnings(c *operation.Call, _ Request) (any, *kinesis.Error) {
	m, failure := c.Cached()
	if failure != nil {
		return nil, failure
	}
	return map[string]any{"warnings": c.PolicyWarnings(m), "credentials": c.CredentialsWarnings()}, nil
}
