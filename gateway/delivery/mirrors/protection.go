package mirrors

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"sync"
	"time"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/mirrors/restrict"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A mirror follows the encryption and the access restrictions of its source (M14).
//
// Following only restricts: the mirror adds the source's Deny statements to its own policies, and never adds an Allow. Its
// history (restrict.History) says what came from the source, so that the mirror can remove that once the source has. If the
// source's restrictions can't be read or enforced, they are in doubt. The mirror then keeps copying, but withholds its records
// from clients, because an unknown Deny could name any caller. The history and the doubt are system tags of the stream.

const (
	protectEvery = 5 * time.Second
	// AWS limits the calls for policies and descriptions per account. So the pause for a source other than Shardstream is
	// awsSpacing for each mirror of the cluster, and at least protectEveryAtAWS.
	protectEveryAtAWS, awsSpacing = 10 * time.Second, time.Second
)

// protector keeps the mirrors that a gateway copies protected.
type protector struct {
	service *operation.Service
	roles   func() *deliveryroles.Set
	// encrypting serializes the starts of encryption, so that the shards of a mirror create only one data key.
	encrypting sync.Mutex
}

// doubt is an error after which a mirror can't know who may read its records. Its text is public.
type doubt struct{ error }

// isDoubt reports whether the source does not show its restrictions, or the mirror can't enforce them.
func isDoubt(err error) bool {
	_, ok := errors.AsType[doubt](err)
	return ok || source.HidesRestrictions(err)
}

// protect gives a mirror its source's current restrictions and encryption, and returns the pause before its next call. It
// serves as copier.Config.Protect.
func (p *protector) protect(ctx context.Context, streamID uint64) (pause time.Duration, _ error) {
	m := p.service.Metacache.Load()
	v := m.Stream(streamID)
	if v == nil || v.Mirror == nil {
		return protectEvery, nil
	}
	from, err := sourceOf(p.roles(), v.Mirror)
	if err != nil {
		return 0, err
	}
	// Only each call has a deadline, because the time for all of them grows with the policies of all mirrors.
	described, err := from.Describe(ctx)
	if err == nil && described.CreatedMs/1000 != v.CreatedMs/1000 { // another stream, for which the copier breaks the mirror
		return protectEvery, nil
	}
	if !metadata.HasAccepted(v.Stream, metadata.LossPolicies) {
		if err == nil {
			err = p.followRestrictions(ctx, from, described, definition.Of(m, v), streamID)
		}
		err = p.noteDoubt(ctx, streamID, err)
	}
	if described.KeyID != "" {
		err = cmp.Or(p.encrypt(ctx, streamID, described), err)
	}
	if described.IsShardstream {
		return protectEvery, err
	}
	for range m.Mirrors {
		pause += awsSpacing
	}
	return max(protectEveryAtAWS, pause), err
}

func (p *protector) encrypt(ctx context.Context, streamID uint64, described source.Summary) error {
	if v := p.service.Metacache.Load().Stream(streamID); v == nil || !mayStorePlain(v) {
		return nil
	}
	p.encrypting.Lock()
	defer p.encrypting.Unlock()
	c := p.service.OwnCall(ctx, ownAction)
	defer c.StopWaiting()
	return startEncryption(c, streamID, described)
}

// appendEncrypted is copier.Config.AppendEncrypted. Records can arrive before protect has noticed the source's encryption.
func (p *protector) appendEncrypted(ctx context.Context, b stream.Batch) error {
	if v := p.service.Metacache.Load().Stream(uint64(b.Shard().Stream)); v != nil && mayStorePlain(v) {
		from, err := sourceOf(p.roles(), v.Mirror)
		if err != nil {
			return err
		}
		described, err := from.Describe(ctx)
		if err != nil {
			return err
		}
		if err := p.encrypt(ctx, v.Id, described); err != nil {
			return err
		}
	}
	return onShard(ctx, p.service, b.Shard(), func(c *operation.Call, t leaders.Target) error {
		if mayStorePlain(t.Stream) {
			return errors.New("a client has turned the mirror's encryption off")
		}
		return store(c, t, b)
	})
}

func (p *protector) followRestrictions(ctx context.Context, from *source.Stream, described source.Summary, local definition.Set, streamID uint64) error {
	restrictions, err := from.Restrictions(ctx, described, local)
	if err != nil {
		return err
	}
	c := p.service.OwnCall(ctx, ownAction)
	defer c.StopWaiting()
	return applyRestrictions(c, streamID, restrictions)
}

// noteDoubt withholds a mirror's records, or serves them again, after an attempt to follow the source's restrictions.
// An outage changes nothing, because mirrors exist for that case. noteDoubt returns the error that is left to report.
func (p *protector) noteDoubt(ctx context.Context, streamID uint64, result error) error {
	var why string
	if isDoubt(result) {
		why = result.Error()
	} else if result != nil {
		return result
	}
	c := p.service.OwnCall(ctx, ownAction)
	defer c.StopWaiting()
	v := c.Metacache.Load().Stream(streamID)
	if v == nil || v.Mirror == nil || metadata.TagWithheld.Get(v.Stream) == why {
		return nil
	}
	if err := setMirrorTag(c, v, metadata.TagWithheld, why); err != nil {
		return redact.InCluster("cannot note whether the source's policies are known", err)
	}
	if why != "" {
		c.Log.Error("a mirror withholds its records, because it can't follow the source's policies", "mirror", v.Name, "reason", why)
	} else {
		c.Log.Info("a mirror serves its records again", "mirror", v.Name)
	}
	return nil
}

// planRestrictions returns the changes that a mirror needs, after it has stored their history.
func planRestrictions(c *operation.Call, m *metadata.View, v *metadata.Stream, restrictions restrict.Source) (restrict.Plan, error) {
	if v == nil || v.Mirror == nil || metadata.HasAccepted(v.Stream, metadata.LossPolicies) {
		return restrict.Plan{}, nil
	}
	plan := restrict.Follow(restrictions, definition.Of(m, v), decodeHistory(metadata.TagFollowed.Get(v.Stream)))
	if err := setMirrorTag(c, v, metadata.TagFollowed, encodeHistory(plan.History)); err != nil {
		return plan, redact.InCluster("cannot note the source's policies", err)
	}
	return plan, nil
}

// definitionsOf is like definition.Of, and adds the Denies that a promoted stream had from its source.
func definitionsOf(m *metadata.View, v *metadata.Stream) definition.Set {
	set, history := definition.Of(m, v), decodeHistory(metadata.TagFollowed.Former(v.Stream))
	for i, r := range set.Resources {
		set.Resources[i].FormerDenies = history[r.Title()].Denies
	}
	return set
}

func decodeHistory(text string) (history restrict.History) {
	_ = json.Unmarshal([]byte(text), &history) // it stays nil without a text
	return history
}

func encodeHistory(history restrict.History) string {
	if history == nil {
		return ""
	}
	text, _ := json.Marshal(history) // strings always encode
	return string(text)
}

// applyRestrictions gives a mirror the restrictions of its source. It reads linearizable metadata, so that it keeps the
// changes that an operator has just made.
func applyRestrictions(c *operation.Call, streamID uint64, restrictions restrict.Source) error {
	m, err := c.Metacache.Linearizable(c.Context())
	if err != nil {
		return redact.InCluster("cannot read the mirror's policies", err)
	}
	v := m.Stream(streamID)
	plan, err := planRestrictions(c, m, v, restrictions)
	if err != nil {
		return err
	}
	var failed error
	for _, r := range plan.Deregister {
		deregister := &pb.DeregisterConsumer{StreamId: v.Id, Consumer: viewer{c, m, v}.ref(r).Consumer}
		if err := commitOwn(c, &pb.Command{Op: &pb.Command_DeregisterConsumer{DeregisterConsumer: deregister}}); err != nil {
			failed = redact.InCluster("cannot deregister a consumer as the source has", err)
			continue
		}
		c.Log.Info("a mirror has deregistered a consumer, as its source has", "mirror", v.Name, "consumer", r.Name)
	}
	for _, r := range plan.Policies {
		failed = cmp.Or(setPolicy(c, viewer{c, m, v}, r), failed)
	}
	if plan.Doubt != nil {
		return doubt{plan.Doubt}
	}
	return failed
}

func setPolicy(c *operation.Call, w viewer, r definition.Resource) error {
	result, err := c.Metacache.Propose(c.Context(), w.policyCommand(r))
	switch {
	case err != nil:
		return redact.InCluster("cannot take the source's policy", err)
	case stream.Kind(result.Error) == stream.LimitExceeded:
		return doubt{errors.New("the source's policies exceed the size limit of a stream's metadata")}
	case result.Error != pb.ErrorKind_ERROR_KIND_NONE: // the resource is gone, or serves no reads yet
		return nil
	}
	previous, _ := definition.Of(w.view, w.stream).Find(r.Kind, r.Name)
	c.Log.Info("a mirror has taken its source's restrictions", "mirror", w.stream.Name, "resource", r.Title(), "previousPolicy", previous.Policy)
	return nil
}

// setMirrorTag sets a system tag, unless it has that value already.
func setMirrorTag(c *operation.Call, v *metadata.Stream, tag metadata.MirrorTag, value string) error {
	if tag.Get(v.Stream) == value {
		return nil
	}
	tags := make(map[string]string)
	tag.Set(tags, v.Mirror.Id, value)
	return addSystemTags(c, v.Id, tags)
}

func addSystemTags(c *operation.Call, streamID uint64, tags map[string]string) error {
	return commitOwn(c, &pb.Command{Op: &pb.Command_AddTags{AddTags: &pb.AddTags{StreamId: streamID, Tags: tags, Limit: math.MaxInt32}}})
}

// commitOwn commits a command. A refusal is an error.
func commitOwn(c *operation.Call, command *pb.Command) error {
	result, err := c.Metacache.Propose(c.Context(), command)
	if err == nil && result.Error != pb.ErrorKind_ERROR_KIND_NONE {
		err = stream.Errorf(stream.Kind(result.Error), "gateway.mirror", "%s", result.Detail)
	}
	return err
}
