package console

import (
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
)

// explainAccess tells what an access key or a role may do with a stream, and why.
func explainAccess(c *operation.Call, r Request) (any, *kinesis.Error) {
	who := r.Query.Get("who")
	if who == "" {
		return nil, kinesis.InvalidArgument("Pass who: an access key, or role/NAME.")
	}
	name := r.Path["stream"]
	if failure := kinesis.Validate(&kinesis.DescribeStreamSummaryInput{StreamName: &name}); failure != nil {
		return nil, failure
	}
	c.AuditStream(name)
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	asker := c.PermissionQuery(c.Op, permission.Stream(name), m)
	subject, failure := c.Permissions.FindSubject(asker, who)
	if failure != nil {
		return nil, failure
	}
	explanation, err := c.Permissions.Explain(c.Context(), asker, subject)
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	return explanation, nil
}
