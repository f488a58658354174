package mirrors

import (
	"context"
	"net/http"
	"slices"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

// streamsToCover returns the source's streams that should have a mirror. It omits the name of this site's audit stream,
// because the gateways could not write their audit log to a mirror.
func streamsToCover(ctx context.Context, s *operation.Service, roles *deliveryroles.Set, role string) ([]string, error) {
	names, err := roles.SourceStreams(ctx, role)
	return slices.DeleteFunc(names, func(name string) bool { return name == s.Config.AuditStream }), err
}

// TrackRoleStreams lists the streams that a role may mirror, so that the caller can create the missing mirrors. Unless dryRun
// is set, it marks the role's mirrors, and their status then reports each stream without one. The caller is unrestricted.
func TrackRoleStreams(c *operation.Call, roles *deliveryroles.Set, role string, dryRun bool) ([]mirrorcheck.RoleStream, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	arn := credentials.RoleARN(role, m.Cluster.AccountId)
	c.AuditResources("role", []string{role})
	ctx, cancel := context.WithTimeout(c.Client, examineTimeout)
	defer cancel()
	names, err := streamsToCover(ctx, c.Service, roles, arn)
	if err != nil {
		return nil, cannotMirror(c, http.StatusFailedDependency, err)
	}

	mirrorOf := make(map[string]string)
	for v := range m.Mirrors {
		if v.Mirror.RoleArn != arn {
			continue
		}
		if from, err := roles.Source(arn, v.Mirror.Source); err == nil {
			mirrorOf[from.Name] = v.Name
		}
		if !v.Mirror.CoversRole && !dryRun {
			c.WaitAgain(c.Client)
			mark := &pb.FollowSource{StreamId: v.Id, Update: &pb.MirrorUpdate{CoversRole: new(true)}}
			subject := operation.Subject{Name: v.Name, Account: m.Cluster.AccountId}
			if _, failure := propose(c, &pb.Command{Op: &pb.Command_FollowSource{FollowSource: mark}}, subject); failure != nil {
				return nil, failure
			}
		}
	}
	all := []mirrorcheck.RoleStream{}
	for _, name := range names {
		s := mirrorcheck.RoleStream{Source: name, Mirror: mirrorOf[name]}
		if local := m.StreamByName(name); local != nil {
			s.Taken, s.Fenced = s.Mirror == "", local.Mirror == nil && local.FencedMs != 0
		}
		all = append(all, s)
	}
	return all, nil
}
