package permission

import (
	"strings"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
)

// ofConsumer lists the operations whose Deny has an effect in a consumer's policy.
var ofConsumer = map[kinesis.Op]bool{
	kinesis.SubscribeToShard: true, kinesis.GetRecords: true, kinesis.GetShardIterator: true,
	kinesis.DescribeStreamConsumer: true, kinesis.DeregisterStreamConsumer: true,
	kinesis.GetResourcePolicy: true, kinesis.PutResourcePolicy: true, kinesis.DeleteResourcePolicy: true,
	kinesis.TagResource: true, kinesis.UntagResource: true, kinesis.ListTagsForResource: true,
}

// PolicyScope returns what the policy of a stream, a consumer or a queue can be about, as far as its ARN shows that.
func PolicyScope(arn, account string) policy.Scope {
	s := policy.Scope{ARNs: []string{arn}}
	for _, op := range mappingOps { // the policy of a mapping's source applies to the mapping
		s.Actions = append(s.Actions, op.Action())
	}
	isConsumer := strings.Contains(arn, "/consumer/")
	for _, op := range kinesis.Actions() {
		if scopes[op] != OnAccount && (!isConsumer || ofConsumer[op]) {
			s.Actions = append(s.Actions, "kinesis:"+string(op))
		}
	}
	if _, isQueue := address.ParseQueue(arn); !isQueue && !isConsumer {
		s.Parts = []string{
			arn + "/consumer/",
			address.Queue{Account: account}.ARN(address.DefaultRegion),
			address.ChannelARN(address.DefaultRegion, account, ""),
			address.MappingARN(address.DefaultRegion, account, ""),
		}
	}
	return s
}

// Unmatched returns a line for each name in the new policy d that can never match, so that d permits more than it seems to.
// stored is the text of the resource's present policy, or "".
//
// Unmatched accepts a principal that the credentials file lacks, because an operator may attach a Deny before creating its key.
// It also accepts the mistakes that stored already has. They must not block the removal of a grant, or a copy to a mirror.
func (r ResourceRef) Unmatched(d *policy.Document, stored string, m *metadata.View, region string) []string {
	previous, _ := policy.Parse(stored) // nil without a policy
	return d.UnmatchedSince(previous, r.policyScope(m, region))
}

// policyScope is like PolicyScope for a resource that exists. It also has the present parts of a stream.
func (r ResourceRef) policyScope(m *metadata.View, region string) policy.Scope {
	ours := m.Cluster.AccountId
	s := PolicyScope(r.arns(region, ours).ARN, ours)
	v := r.findStream(m)
	if s.Parts == nil || v == nil {
		return s
	}
	for _, part := range r.withParts(m)[1:] {
		s.ARNs = append(s.ARNs, part.arns(region, ours).ARN)
	}
	for _, d := range m.Deliveries(v) {
		if kind, _ := metadata.KindOf(d.Kind); !kind.HasPolicy { // withParts has the others
			s.ARNs = append(s.ARNs, kind.ARN(region, ours, d.ID))
		}
	}
	return s
}
