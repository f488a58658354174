// Package resources implements the operations on tags and policies, for
// streams, consumers, queues and channels.
package resources

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// resource is the stream, consumer, queue or channel that a ResourceARN names.
type resource struct {
	arn     string
	v       *metadata.Stream
	account string

	consumer *pb.Consumer // nil if the resource is the stream itself
	ref      *pb.ConsumerRef
	queue    *operation.Queue  // if set, v is the queue's ledger
	channel  operation.Channel // its Channel is nil unless the resource is a channel of v

	tags   map[string]string // without the system tags
	policy string
}

// locateResource returns the resource that an ARN names, from up-to-date
// metadata.
func locateResource(c *operation.Call, arn string) (resource, *kinesis.Error) {
	if _, account, ok := address.Cut(arn, "channel/"); ok {
		ch, failure := c.LocateChannel(arn)
		return resource{arn: arn, v: ch.Source, account: account, channel: ch, tags: ch.GetTags()}, failure
	}
	if _, ok := address.ParseQueue(arn); ok {
		q, failure := c.LocateQueue(arn)
		if failure != nil {
			return resource{}, failure
		}
		return resource{arn: arn, v: q.Ledger, account: q.Account, queue: &q, tags: metadata.ClientTags(q.Ledger.Tags), policy: q.Ledger.Policy}, nil
	}
	if strings.Contains(arn, "/consumer/") {
		t, failure := c.LocateConsumer(nil, nil, &arn)
		if failure != nil {
			return resource{}, failure
		}
		return resource{arn: arn, v: t.Stream, account: t.Account, consumer: t.Consumer, ref: t.Ref(), tags: t.Consumer.Tags, policy: t.Consumer.Policy}, nil
	}
	r, failure := locateStream(c, nil, &arn)
	r.arn = arn
	return r, failure
}

func locateStream(c *operation.Call, name, arn *string) (resource, *kinesis.Error) {
	m, v, failure := c.Locate(name, arn)
	if failure != nil {
		return resource{}, failure
	}
	return resource{v: v, account: m.Cluster.AccountId, tags: metadata.ClientTags(v.Tags), policy: v.Policy}, nil
}

func (r resource) streamName() string {
	if r.queue != nil {
		return r.queue.Source.Name
	}
	return r.v.Name
}

// reference returns the stream, the consumer or the queue in the form of package permission.
func (r resource) reference() permission.ResourceRef {
	ref := permission.Stream(r.streamName())
	ref.Consumer = r.ref
	if r.queue != nil {
		ref.Queue = metadata.QueueID(r.v.Stream)
	}
	return ref
}

// commit commits a command about the resource, and returns AWS's error for a refusal.
func (r resource) commit(c *operation.Call, command *pb.Command) *kinesis.Error {
	subject := operation.Subject{Name: r.v.Name, Account: r.account}
	result, err := c.Metacache.Propose(c.Context(), command)
	if err != nil {
		return c.Fail(err, subject)
	}
	add := command.GetAddTags()
	// The limit in the result tells the limit of tags from other limits.
	tooManyTags := add != nil && stream.Kind(result.Error) == stream.LimitExceeded && result.Limit == uint64(add.Limit)
	switch {
	case tooManyTags && r.queue != nil:
		return kinesis.TooManyQueueTags(r.v.Queue.Name, r.account, MaxTags)
	case tooManyTags && r.channel.Channel != nil:
		return kinesis.TooManyChannelTags(r.channel.Name, r.account, MaxTags)
	case tooManyTags:
		return kinesis.TooManyTags(r.v.Name, r.account)
	case r.queue != nil:
		return c.QueueRefused(*r.queue, result)
	case r.channel.Channel != nil:
		return c.ChannelRefused(r.channel, result)
	case result.Refusal == pb.Refusal_REFUSAL_CONSUMER_UNKNOWN: // a concurrent call removed the consumer
		return kinesis.ConsumerNotFound(r.arn, r.account)
	case result.Refusal == pb.Refusal_REFUSAL_CONSUMER_STATE:
		return kinesis.ConsumerNotActive(r.consumer.Name, r.consumer.CreatedMs/1000, r.v.Name, r.account)
	}
	return c.Refused(result, subject)
}

// Behaviour: PutResourcePolicy replaces the policy of a stream, a queue or an ACTIVE
// consumer. A policy can have up to 20 KiB. GetResourcePolicy returns the text
// unchanged, or "{}" if there is no policy. DeleteResourcePolicy fails with
// ResourceNotFound if there is no policy. Only gateways that authenticate
// requests enforce policies.

func putResourcePolicy(c *operation.Call, in *kinesis.PutResourcePolicyInput) (*operation.Empty, *kinesis.Error) {
	r, failure := locateResource(c, *in.ResourceARN)
	if failure != nil {
		return nil, failure
	}
	if r.channel.Channel != nil {
		return nil, kinesis.Validation("A channel cannot have a resource policy.")
	}
	if n := len(*in.Policy); n > kinesis.MaxPolicySize {
		return nil, kinesis.PolicyTooLarge(n)
	}
	if failure := kinesis.CheckPolicySyntax(*in.Policy); failure != nil {
		return nil, failure
	}
	d, err := policy.Parse(*in.Policy)
	if err == nil && r.queue != nil {
		err = d.CheckNarrow(queueActions())
	}
	if err != nil {
		return nil, kinesis.InvalidPolicy(err.Error())
	}
	if unmatched := r.reference().Unmatched(d, r.policy, c.Metacache.Load(), c.ConsoleRegion()); unmatched != nil {
		return nil, kinesis.InvalidPolicy(strings.Join(unmatched, "; "))
	}
	if failure := setPolicy(c, r, *in.Policy); failure != nil {
		return nil, failure
	}
	c.ReviewPolicies() // logs the new policy's warnings
	c.Permissions.WarnOfDeliveries(c.Metacache.Load(), r.arn, d)
	return nil, nil
}

// queueActions returns the actions that a queue's policy may name.
func queueActions() (actions []string) {
	for _, op := range kinesis.Ops() {
		if op.IsDelivery() || op == kinesis.DescribeQueue {
			actions = append(actions, "kinesis:"+string(op))
		}
	}
	return actions
}

func getResourcePolicy(c *operation.Call, in *kinesis.GetResourcePolicyInput) (*kinesis.GetResourcePolicyOutput, *kinesis.Error) {
	r, failure := locateResource(c, *in.ResourceARN)
	if failure != nil {
		return nil, failure
	}
	return &kinesis.GetResourcePolicyOutput{Policy: cmp.Or(r.policy, "{}")}, nil
}

func deleteResourcePolicy(c *operation.Call, in *kinesis.DeleteResourcePolicyInput) (*operation.Empty, *kinesis.Error) {
	r, failure := locateResource(c, *in.ResourceARN)
	if failure != nil {
		return nil, failure
	}
	if r.policy == "" {
		return nil, kinesis.Errorf(kinesis.CodeResourceNotFound, "No resource policy found for resource ARN %s.", r.arn)
	}
	return nil, setPolicy(c, r, "")
}

func setPolicy(c *operation.Call, r resource, text string) *kinesis.Error {
	return r.commit(c, &pb.Command{Op: &pb.Command_SetPolicy{SetPolicy: &pb.SetPolicy{StreamId: r.v.Id, Consumer: r.ref, Policy: text}}})
}

func Operations() operation.Table {
	return operation.Table{
		kinesis.AddTagsToStream:      operation.Typed(addTagsToStream),
		kinesis.DeleteResourcePolicy: operation.Typed(deleteResourcePolicy),
		kinesis.GetResourcePolicy:    operation.Typed(getResourcePolicy),
		kinesis.ListTagsForResource:  operation.Typed(listTagsForResource),
		kinesis.ListTagsForStream:    operation.Typed(listTagsForStream),
		kinesis.PutResourcePolicy:    operation.Typed(putResourcePolicy),
		kinesis.RemoveTagsFromStream: operation.Typed(removeTagsFromStream),
		kinesis.TagResource:          operation.Typed(tagResource),
		kinesis.UntagResource:        operation.Typed(untagResource),
	}
}

// Behaviour: AddTagsToStream and TagResource add or overwrite tags.
// RemoveTagsFromStream and UntagResource remove tags and ignore unknown keys.
// ListTagsForStream pages by key; ListTagsForResource returns all tags. The
// Resource operations also accept consumers, queues and channels.
//   - A resource can have 50 tags. Keys have 1 to 128 characters, and
//     values 0 to 256.
//   - Valid characters are letters, digits, the space, _ . / = + - @ and ":",
//     which AWS documents for TagResource. As on AWS, "%" gets a different
//     error from other invalid characters.
//   - A new key must not begin with "aws:". Such a key can be removed, because
//     earlier releases stored it. The system tags of a mirror are hidden, and stay.
//   - The gateway checks the stream before the characters. Tags can change only
//     while the stream is ACTIVE or UPDATING.
//   - Lists are sorted by the keys' code points.

const (
	MaxTags         = 50
	defaultTagsPage = 50
)

func addTagsToStream(c *operation.Call, in *kinesis.AddTagsToStreamInput) (*operation.Empty, *kinesis.Error) {
	r, failure := locateStream(c, in.StreamName, in.StreamARN)
	if failure == nil {
		failure = addTags(c, r, in.Tags)
	}
	return nil, failure
}

func tagResource(c *operation.Call, in *kinesis.TagResourceInput) (*operation.Empty, *kinesis.Error) {
	r, failure := locateResource(c, *in.ResourceARN)
	if failure == nil {
		failure = addTags(c, r, in.Tags)
	}
	return nil, failure
}

func removeTagsFromStream(c *operation.Call, in *kinesis.RemoveTagsFromStreamInput) (*operation.Empty, *kinesis.Error) {
	r, failure := locateStream(c, in.StreamName, in.StreamARN)
	if failure == nil {
		failure = removeTags(c, r, in.TagKeys)
	}
	return nil, failure
}

func untagResource(c *operation.Call, in *kinesis.UntagResourceInput) (*operation.Empty, *kinesis.Error) {
	r, failure := locateResource(c, *in.ResourceARN)
	if failure == nil {
		failure = removeTags(c, r, in.TagKeys)
	}
	return nil, failure
}

func listTagsForStream(c *operation.Call, in *kinesis.ListTagsForStreamInput) (*kinesis.ListTagsForStreamOutput, *kinesis.Error) {
	_, v, failure := c.Locate(in.StreamName, in.StreamARN)
	if failure != nil {
		return nil, failure
	}
	tags := tagsAfter(metadata.ClientTags(v.Tags), operation.Deref(in.ExclusiveStartTagKey))
	limit := operation.PageSize(in.Limit, defaultTagsPage)
	return &kinesis.ListTagsForStreamOutput{Tags: tags[:min(len(tags), limit)], HasMoreTags: len(tags) > limit}, nil
}

func listTagsForResource(c *operation.Call, in *kinesis.ListTagsForResourceInput) (*kinesis.ListTagsForResourceOutput, *kinesis.Error) {
	r, failure := locateResource(c, *in.ResourceARN)
	if failure != nil {
		return nil, failure
	}
	return &kinesis.ListTagsForResourceOutput{Tags: tagsAfter(r.tags, "")}, nil
}

// tagsAfter returns the tags whose keys sort after key, in order. The result is
// never nil.
func tagsAfter(all map[string]string, key string) []kinesis.Tag {
	tags := make([]kinesis.Tag, 0, len(all))
	for _, k := range slices.Sorted(maps.Keys(all)) {
		if k > key {
			tags = append(tags, kinesis.Tag{Key: k, Value: new(all[k])})
		}
	}
	return tags
}

func addTags(c *operation.Call, r resource, tags map[string]string) *kinesis.Error {
	if failure := r.taggable(); failure != nil {
		return failure
	}
	if failure := CheckTags(tags, r.streamName(), r.account); failure != nil {
		return failure
	}
	limit := MaxTags
	if r.consumer == nil && r.channel.Channel == nil { // system tags do not count
		limit += len(r.v.Tags) - len(r.tags)
	}
	return r.commit(c, &pb.Command{Op: &pb.Command_AddTags{AddTags: &pb.AddTags{
		StreamId: r.v.Id, Consumer: r.ref, ChannelId: r.channel.GetId(), Tags: tags, Limit: uint32(limit),
	}}})
}

func removeTags(c *operation.Call, r resource, keys []string) *kinesis.Error {
	if failure := r.taggable(); failure != nil {
		return failure
	}
	if failure := checkCharacters(keys, kinesis.IllegalTagsRemoved(r.streamName(), r.account)); failure != nil {
		return failure
	}
	return r.commit(c, &pb.Command{Op: &pb.Command_RemoveTags{RemoveTags: &pb.RemoveTags{
		StreamId: r.v.Id, Consumer: r.ref, ChannelId: r.channel.GetId(), Keys: slices.DeleteFunc(keys, metadata.IsSystemTag),
	}}})
}

func (r resource) taggable() *kinesis.Error {
	switch {
	case r.v.Status == pb.StreamStatus_STREAM_STATUS_UPDATING:
		return nil
	case r.queue != nil && !r.queue.Serves():
		return kinesis.QueueState(r.v.Queue.Name, r.account, operation.StatusName(r.v.Status))
	}
	return operation.MustBeActive(r.v, r.account)
}

func CheckTags(tags map[string]string, name, account string) *kinesis.Error {
	keys := slices.Sorted(maps.Keys(tags))
	if failure := checkCharacters(slices.Concat(keys, slices.Collect(maps.Values(tags))), kinesis.IllegalTagsAdded(name, account)); failure != nil {
		return failure
	}
	for _, key := range keys {
		if strings.HasPrefix(key, "aws:") {
			return kinesis.ReservedTag(key)
		}
	}
	return nil
}

// checkCharacters checks the keys and values of tags. It returns illegal if their only invalid character is "%".
func checkCharacters(words []string, illegal *kinesis.Error) *kinesis.Error {
	isInvalid := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(" _./=+-@:%", r)
	}
	switch all := strings.Join(words, " "); {
	case strings.ContainsFunc(all, isInvalid):
		return kinesis.InvalidTagCharacters()
	case strings.Contains(all, "%"):
		return illegal
	}
	return nil
}
