package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/mirrors"
	"shardstream/gateway/kinesis"
)

func listMirrors(c *operation.Call, _ Request) (any, *kinesis.Error) {
	all, failure := mirrors.List(c)
	return map[string]any{"mirrors": all, "keepsShards": true}, failure // the commands of 1.4.0 read keepsShards
}

// countOlderGateways serves the mirror drill of 1.4.0. Brokers refuse the gateways that it asks for.
func countOlderGateways(*operation.Call, Request) (any, *kinesis.Error) {
	return map[string]int{"older": 0}, nil
}

func getMirror(c *operation.Call, r Request) (any, *kinesis.Error) {
	return mirrors.Status(c, r.Path["stream"])
}

func (s *Console) createMirror(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in mirrors.Request
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	return mirrors.Create(c, s.Roles(), r.Path["stream"], in)
}

func (s *Console) updateMirror(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in mirrors.Change
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	return mirrors.Update(c, s.Roles(), r.Path["stream"], in)
}

func (s *Console) checkMirrorSource(c *operation.Call, r Request) (any, *kinesis.Error) {
	return mirrors.CheckSource(c, s.Roles(), r.Path["stream"], r.Query.Get("probe") == "true")
}

func (s *Console) promoteMirror(c *operation.Call, name string, in mirrors.Wait) (*mirrors.Step, *kinesis.Error) {
	return mirrors.Promote(c, s.Roles(), name, in)
}

func (s *Console) checkMirrorReady(c *operation.Call, name string, in mirrors.Wait) (*mirrors.Step, *kinesis.Error) {
	return mirrors.Ready(c, s.Roles(), name, in)
}

// mirrorStep serves a call that its caller repeats until it is done.
func mirrorStep(step func(*operation.Call, string, mirrors.Wait) (*mirrors.Step, *kinesis.Error)) handler {
	return func(c *operation.Call, r Request) (any, *kinesis.Error) {
		var in mirrors.Wait
		if failure := r.Decode(&in); failure != nil {
			return nil, failure
		}
		return step(c, r.Path["stream"], in)
	}
}

func (s *Console) compareWithSource(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in mirrors.Request
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	return mirrors.Compare(c, s.Roles(), r.Path["stream"], in)
}

func (s *Console) trackRoleStreams(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in struct {
		Role   string `json:"role"`
		DryRun bool   `json:"dryRun"`
	}
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	streams, failure := mirrors.TrackRoleStreams(c, s.Roles(), in.Role, in.DryRun)
	return map[string]any{"streams": streams}, failure
}
