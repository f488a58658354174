package operation

import (
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation/limits"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

// Payer returns what charges the call to the rates of the caller's tenant.
func (c *Call) Payer() limits.Payer {
	isPoll := c.ForSite && (c.api == consoleAPI || c.class == Control)
	return c.Quotas.PayerOf(c.who, c.Op, isPoll)
}

// ChargePut checks a put against the stored bytes of the stream's owner, and charges it to the
// caller's tenant. It charges once, even if the operation runs again.
//
// A refusal must fail the whole request. The SDK then repeats the same body with the same invocation
// id, and leaders recognise records that an earlier attempt has stored (I22).
func (c *Call) ChargePut(stream string, bytes int) *kinesis.Error {
	if c.who == nil || c.charged {
		return nil
	}
	if failure := c.Quotas.CheckStored(c.Op, stream, bytes); failure != nil || c.DryRun {
		return failure
	}
	failure := c.Payer().ChargeWrite(bytes)
	c.charged = failure == nil
	return failure
}

// ProposeWithinQuota proposes a command that can add a stream or shards. It returns an error for a refusal by
// a tenant's quota, and leaves other refusals to the caller.
func (c *Call) ProposeWithinQuota(command *pb.Command, s Subject) (*pb.CommandResult, *kinesis.Error) {
	if !c.Allows(permission.AddShards, permission.Stream(s.Name), c.Metacache.Load()) {
		return nil, kinesis.Errorf(kinesis.CodeAccessDenied,
			"Stream %s does not belong to tenant %s, which may create, reshard and add queues to only its own streams.", s.Name, c.who.Tenant)
	}
	r, err := c.Quotas.Propose(c.Context(), s.Name, command)
	if err != nil {
		return nil, c.Fail(err, s)
	}
	if failure := c.Quotas.Refused(c.Op, r); failure != nil {
		return nil, failure
	}
	return r, nil
}

// NoteIssued records that the call has started a session of a role. If the call had no signature, the new session becomes its
// caller: the session's tenant pays for the call, and the audit log names the session. The connection still counts as
// unauthenticated.
func (c *Call) NoteIssued(session *credentials.Credential) *kinesis.Error {
	if c.who == nil {
		c.who = session
		if failure := c.Payer().ChargeRequest(); failure != nil {
			return failure
		}
	}
	c.audited.issued = session
	return nil
}

// countCall refuses a call that exceeds its rate. If the call names a stream,
// the error names that stream too, even for a per-account rate.
func (c *Call) countCall(in any) *kinesis.Error {
	if c.callRates == nil {
		return nil
	}
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	name := ""
	if all := permission.InInput(c.Op, in, m, c.Tokens); len(all) > 0 && all[0].Queue == "" && all[0].Channel == "" {
		name = all[0].Stream.Name
	}
	switch account := m.Cluster.AccountId; {
	case c.callRates.Pass(c.Op, name):
		return nil
	case name == "":
		return kinesis.Errorf(kinesis.CodeLimitExceeded, "Rate exceeded for account %s.", account)
	default:
		return kinesis.Errorf(kinesis.CodeLimitExceeded, "Rate exceeded for stream %s under account %s.", name, account)
	}
}
