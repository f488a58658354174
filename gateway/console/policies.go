package console

import (
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
)

func listPolicyWarnings(c *operation.Call, _ Request) (any, *kinesis.Error) {
	m := c.Metacache.Load()
	ofPolicies := c.ReviewPolicies().VisibleTo(c.PermissionQuery(c.Op, permission.ResourceRef{}, m))
	ofCredentials := []string{}
	if c.Config.Credentials != nil && c.IsUnrestricted() {
		ofCredentials = append(ofCredentials, c.Config.Credentials().Warnings...)
	}
	return map[string]any{"warnings": ofPolicies, "credentials": ofCredentials}, nil
}
