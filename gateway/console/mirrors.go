package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors"
	"shardstream/gateway/kinesis"
)

// These routes only pass their arguments to package mirrors.

func listMirrors(c *operation.Call, _ Request) (any, *kinesis.Error) {
	all, failure := mirrors.List(c)
	return map[string]any{"mirrors": all}, failure
}

func getMirror(c *operation.Call, r Request) (any, *kinesis.Error) {
	return mirrors.Status(c, r.Path["stream"])
}

func (s *Console) checkMirrorSource(c *operation.Call, r Request) (any, *kinesis.Error) {
	return mirrors.CheckSource(c, s.Roles(), r.Path["stream"], r.Query.Get("probe") == "true")
}

// withRoles is like withBody, and also passes the gateway's current delivery roles.
func withRoles[In, Out any](s *Console, f func(*operation.Call, *deliveryroles.Set, string, In) (Out, *kinesis.Error)) handler {
	return withBody(func(c *operation.Call, stream string, in In) (Out, *kinesis.Error) {
		return f(c, s.Roles(), stream, in)
	})
}

type roleRequest struct {
	Role   string `json:"role"`
	DryRun bool   `json:"dryRun"`
}

func trackRoleStreams(c *operation.Call, roles *deliveryroles.Set, _ string, in roleRequest) (any, *kinesis.Error) {
	streams, failure := mirrors.TrackRoleStreams(c, roles, in.Role, in.DryRun)
	return map[string]any{"streams": streams}, failure
}

func (s *Console) getInventory(c *operation.Call, r Request) (any, *kinesis.Error) {
	if r.Query.Get("only") == "definitions" {
		return mirrors.Definitions(c, r.Path["stream"])
	}
	return mirrors.Inventory(c, s.survey, r.Path["stream"])
}
