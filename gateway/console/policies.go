package console

import (
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
)

// listPolicyWarnings returns the warnings about resource policies and the credentials file that the caller may see.
func listPolicyWarnings(c *operation.Call, _ Request) (any, *kinesis.Error) {
	m := c.Metacache.Load()
	ofPolicies := c.ReviewPolicies().VisibleTo(c.PermissionQuery(c.Op, permission.ResourceRef{}, m))
	ofCredentials := []string{}
	if c.Config.Credentials != nil && c.IsUnrestricted() {
		ofCredentials = append(ofCredentials, c.Config.Credentials().Warnings...)
	}
	return map[string]any{"warnings": ofPolicies, "credentials": ofCredentials}, nil
}
