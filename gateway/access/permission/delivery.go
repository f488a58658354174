package permission

import (
	"errors"
	"fmt"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

var errWithheld = errors.New("the mirror can't follow the policies of its source")

// CheckDelivery fails if a policy forbids a delivery to read with its role. q has no Caller and no Action. A delivery needs no
// Allow, because its creator's permissions were checked at its creation. So only a Deny counts.
func (a *Authorizer) CheckDelivery(role func() string, q Query) error {
	v := q.Resource.findStream(q.Metadata)
	if a.credentials == nil || v == nil {
		return nil
	}
	if metadata.WhyWithheld(v.Stream) != "" {
		return errWithheld
	}
	texts := q.Resource.policyTexts(q.Metadata)
	if texts.isEmpty() {
		return nil
	}
	request := q.deliveryRequest(role())
	reads, _ := q.Resource.Reading()
	decision, verdict := a.askPolicies(request, reads.Action(), q.arns(q.Resource), texts)
	if decision == policy.Deny && q.Resource.Channel != "" {
		// No action stands for a channel's reads, so a Deny can exempt channels only by exempting CreateChannel. The channel
		// stops only if the policy denies that action too.
		decision, _ = a.askPolicies(request, kinesis.CreateChannel.Action(), q.arns(q.Resource), texts)
	}
	if decision != policy.Deny {
		return nil
	}
	return fmt.Errorf("statement %d covers %s", verdict.statement, request.Principal)
}

// MayDenyDelivery reports whether CheckDelivery can find a Deny for some role.
func (a *Authorizer) MayDenyDelivery(q Query) bool {
	reads, _ := q.Resource.Reading()
	deniesReads := func(text string) bool {
		return text != "" && a.policies.of(text).HasDenyOf(policy.Request{Action: reads.Action(), Reads: true})
	}
	texts := q.Resource.policyTexts(q.Metadata)
	return deniesReads(texts.own) || deniesReads(texts.inherited)
}

// deliveryRequest is like PolicyRequest for a delivery that reads with a role.
func (q Query) deliveryRequest(role string) policy.Request {
	request := q.requestWithoutCaller()
	request.Principal = role
	request.Account = policy.AccountOf(role)
	request.Reads = true
	request.NoConnection = true
	return request
}
