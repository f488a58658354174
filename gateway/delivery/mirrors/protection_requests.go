package mirrors

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/mirrors/restrict"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/internal/loss"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has what the creation, the promotion and the exemption of a mirror do about its protection.
// A mirror's protection is the encryption and the access restrictions that it takes from its source (protection.go). An
// exemption is an accepted loss that lets a mirror do without one of the two.

// exemptions maps each loss that exempts a mirror to the operation with which a caller could cause it by hand.
var exemptions = map[string]kinesis.Op{
	metadata.LossPlaintext: kinesis.StopStreamEncryption,
	metadata.LossPolicies:  kinesis.DeleteResourcePolicy,
}

// acceptedExemptions returns the exemptions among the accepted losses. It fails unless the caller may make them.
func acceptedExemptions(c *operation.Call, name string, consent loss.Consent) (accepted []string, _ *kinesis.Error) {
	for _, lossName := range slices.Compact(slices.Sorted(slices.Values(consent.AcceptLoss))) {
		op, isExemption := exemptions[lossName]
		if !isExemption {
			continue
		}
		if denied := c.Require(op, name); denied != nil {
			return nil, denied
		}
		accepted = append(accepted, lossName)
		c.AuditResources("stream", []string{name + "/accepted/" + lossName})
	}
	return accepted, nil
}

// newProtection is the protection of a mirror that does not exist yet.
type newProtection struct {
	encryption   *pb.StartEncryption // nil if the mirror needs no data key of its own
	tags         map[string]string
	restrictions *restrict.Source // nil if the source hides them, or if the mirror does not follow them
}

// prepareProtection refuses a mirror that would store plain text. If the source's restrictions are in doubt, a new mirror
// withholds its records, and a replacement is refused. replaced is nil for a new stream.
func prepareProtection(c *operation.Call, m *metadata.View, from *source.Stream, found *examined, replaced *metadata.Stream, in mirrorcheck.Request) (*newProtection, *kinesis.Error) {
	name, mirror := found.command.Name, found.command.NewMirror.Mirror
	accepted, failure := acceptedExemptions(c, name, in.Consent)
	if failure != nil {
		return nil, failure
	}
	p := &newProtection{tags: make(map[string]string)}
	if len(accepted) > 0 {
		metadata.TagAccepted.Set(p.tags, mirror.Id, strings.Join(accepted, " "))
	}

	var losses []loss.Loss
	if !slices.Contains(accepted, metadata.LossPolicies) {
		local := definitionsOf(m, cmp.Or(replaced, &metadata.Stream{Stream: &pb.Stream{Name: name}}))
		local.CoversRole, local.HasReplaced = mirror.CoversRole, replaced != nil
		switch err := p.planRestrictions(c, from, found.described, local, mirror.Id); {
		case isDoubt(err) && replaced == nil:
			metadata.TagWithheld.Set(p.tags, mirror.Id, err.Error())
		case isDoubt(err):
			losses = append(losses, loss.Named(metadata.LossPolicies, "stream %s would be replaced by a mirror that can't have "+
				"the access restrictions of its source: %v", name, err))
		case err != nil:
			return nil, cannotMirror(c, http.StatusFailedDependency, err)
		}
	}

	var err error
	inheritsKey := replaced != nil && replaced.DataKey != 0
	switch {
	case in.KMSKey != "":
		if p.encryption, err = newDataKey(c, m, name, in.KMSKey); err != nil {
			return nil, c.Fail(err, operation.Subject{Name: name, Account: m.Cluster.AccountId})
		}
	case found.isEncrypted && !inheritsKey && !slices.Contains(accepted, metadata.LossPlaintext):
		if p.encryption, err = newDataKey(c, m, name, cmp.Or(found.described.KeyID, defaultKey)); err != nil {
			losses = append(losses, loss.Named(metadata.LossPlaintext, "mirror %s would store encrypted records in plain text, because this cluster "+
				"can't use the source's key (%s). Choose another key with --kms-key", name, keyProblem(err)))
		}
	}
	return p, operation.CheckLosses(losses, in.Consent)
}

func (p *newProtection) planRestrictions(c *operation.Call, from *source.Stream, described source.Summary, local definition.Set, mirrorID string) error {
	ctx, cancel := context.WithTimeout(c.Client, examineTimeout)
	defer cancel()
	restrictions, err := from.Restrictions(ctx, described, local)
	c.Within(c.Client, time.Now().Add(c.Config.RequestTimeout))
	if err != nil {
		return err
	}
	plan := restrict.Follow(restrictions, local, nil)
	p.restrictions = &restrictions
	if plan.History != nil {
		metadata.TagFollowed.Set(p.tags, mirrorID, encodeHistory(plan.History))
	}
	if plan.Doubt != nil {
		return doubt{plan.Doubt}
	}
	return nil
}

// addTo puts the protection into the command that creates the mirror. A replacement takes the tags of the old stream instead.
func (p *newProtection) addTo(c *operation.Call, command *pb.CreateStream) error {
	command.NewMirror.Encryption = p.encryption
	if replaces := command.NewMirror.Replaces; replaces != 0 && len(p.tags) > 0 {
		return addSystemTags(c, replaces, p.tags)
	}
	command.Tags = p.tags
	return nil
}

// apply sets the policies of the new mirror. After a failure, the copier sets them before it stores a record.
func (p *newProtection) apply(c *operation.Call, name string) {
	v := c.Metacache.Load().StreamByName(name)
	if v == nil || p.restrictions == nil {
		return
	}
	if err := applyRestrictions(c, v.Id, *p.restrictions); err != nil && !isDoubt(err) {
		c.Log.Info("a new mirror waits for its source's policies", "mirror", name, "error", err)
	}
}

// Exemption is a request to change which of its source's protection a mirror has.
type Exemption struct {
	loss.Consent
	// Reset withdraws the exemptions that the mirror has, before it gets those in AcceptLoss.
	Reset bool `json:"reset"`
}

// Exempt changes the exemptions of a mirror. It is idempotent, and makes no call to the source.
// The caller has checked the permission to delete the stream's policy.
func Exempt(c *operation.Call, name string, in Exemption) (*mirrorcheck.Updated, *kinesis.Error) {
	accepted, failure := acceptedExemptions(c, name, in.Consent)
	switch {
	case failure != nil:
		return nil, failure
	case len(accepted) == 0 && !in.Reset:
		return nil, kinesis.InvalidArgument("Accept the loss " + metadata.LossPlaintext + " or " + metadata.LossPolicies + ", or set reset.")
	}
	t, failure := locateMirror(c, name)
	if failure != nil {
		return nil, failure
	}
	warnings, failure := exempt(c, t, accepted, in.Reset, restrict.FromSource)
	if failure != nil {
		return nil, failure
	}
	status, failure := Status(c, name)
	if failure != nil {
		return nil, failure
	}
	if !c.May(kinesis.DescribeStreamSummary, name) {
		status = &mirrorcheck.Mirror{Stream: name, AcceptedLosses: status.AcceptedLosses}
	}
	return &mirrorcheck.Updated{Mirror: status, Warnings: warnings}, nil
}

// exempt gives a mirror the accepted exemptions. With reset, they replace the earlier ones. Accepting the loss of the source's
// policies also removes the Denies for the whole account that are in scope.
func exempt(c *operation.Call, t leaders.Target, accepted []string, reset bool, scope restrict.Scope) (warnings []string, _ *kinesis.Error) {
	all := accepted
	if !reset {
		all = slices.Compact(slices.Sorted(slices.Values(slices.Concat(accepted, metadata.AcceptedLosses(t.Stream.Stream)))))
	}
	if err := setMirrorTag(c, t.Stream, metadata.TagAccepted, strings.Join(all, " ")); err != nil {
		return nil, c.Fail(err, subjectOf(t))
	}
	if !slices.Contains(accepted, metadata.LossPolicies) {
		return nil, nil
	}
	return removeLockouts(c, t.Stream.Name, scope)
}
