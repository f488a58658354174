package streams

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: IncreaseStreamRetentionPeriod and DecreaseStreamRetentionPeriod
// set the retention, from 24 to 8760 hours, and return an empty answer. The
// stream must be ACTIVE, and is UPDATING for TransitionDelay. Setting the
// current value succeeds and changes nothing. An increase does not bring back
// expired records.

func increaseRetention(c *operation.Call, in *kinesis.IncreaseStreamRetentionPeriodInput) (*operation.Empty, *kinesis.Error) {
	return nil, setRetentionAsAWS(c, in.StreamName, in.StreamARN, RetentionChange{Hours: *in.RetentionPeriodHours, Increase: true})
}

func decreaseRetention(c *operation.Call, in *kinesis.DecreaseStreamRetentionPeriodInput) (*operation.Empty, *kinesis.Error) {
	return nil, setRetentionAsAWS(c, in.StreamName, in.StreamARN, RetentionChange{Hours: *in.RetentionPeriodHours})
}

func setRetentionAsAWS(c *operation.Call, name, arn *string, change RetentionChange) *kinesis.Error {
	t, failure := updatable(c, name, arn)
	switch hours := int64(change.Hours); {
	case failure != nil:
		return failure
	case hours < stream.AWSRetentions.Min:
		return kinesis.RetentionTooShort(change.Hours)
	case hours > stream.AWSRetentions.Max:
		return kinesis.RetentionTooLong(change.Hours)
	}
	return change.commit(c, t)
}

// RetentionChange is a new retention period. It names its direction, so that it can't shorten a period
// that someone else has raised meanwhile.
type RetentionChange struct {
	Hours    int32
	Increase bool
}

// SetRetention is like AWS's two operations, but takes each period that the cluster allows. The caller checks permissions.
func SetRetention(c *operation.Call, name string, change RetentionChange) *kinesis.Error {
	t, failure := updatable(c, &name, nil)
	if failure != nil {
		return failure
	}
	if why := metadata.RetentionObstacle(c.Metacache.Load().Brokers, int64(change.Hours)); why != "" {
		return kinesis.InvalidArgument("Nothing was changed, because " + why + ".")
	}
	return change.commit(c, t)
}

func (change RetentionChange) commit(c *operation.Call, t updateTarget) *kinesis.Error {
	v, subject := t.v, operation.Subject{Name: t.v.Name, Account: t.account}
	if failure := change.checkDirection(v.Name, int32(v.RetentionHours)); failure != nil {
		return failure
	}
	if change.Increase {
		if failure := c.Quotas.CheckRetention(c.Op, v.Name, change.Hours); failure != nil {
			return failure
		}
	}
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_SetRetention{SetRetention: &pb.SetRetention{
		StreamId: v.Id, Hours: uint32(change.Hours), Increase: change.Increase, TransitionAfterMs: c.TransitionEnd(),
	}}})
	if err != nil {
		return c.Fail(err, subject)
	}
	if r.Refusal == pb.Refusal_REFUSAL_PROTECTED {
		return kinesis.StreamIsProtected(v.Name, t.account)
	}
	if stream.Kind(r.Error) == stream.Invalid && r.Refusal != pb.Refusal_REFUSAL_MIRROR { // a concurrent call changed the retention
		if failure := change.checkDirection(v.Name, int32(r.Current)); failure != nil {
			return failure
		}
	}
	return c.Refused(r, subject)
}

func (change RetentionChange) checkDirection(name string, current int32) *kinesis.Error {
	switch {
	case change.Increase && change.Hours < current:
		return kinesis.RetentionBelowCurrent(name, change.Hours, current)
	case !change.Increase && change.Hours > current:
		return kinesis.RetentionAboveCurrent(name, change.Hours, current)
	}
	return nil
}
