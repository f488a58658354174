package metadata

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file applies the commands that create and delete a stream, and change its retention and tags. Functions
// whose names begin with check return nil if the command may proceed, and otherwise the command's result.

// defaultMaxRecordKib is defined by the Kinesis API.
const defaultMaxRecordKib = 1024

func (d *draft) createStream(c *pb.CreateStream) *pb.CommandResult {
	if res := d.checkCreation(c); res != nil {
		return res
	}
	if res := d.checkPlacement(c.GetPlacement(), int(c.GetShardCount())); res != nil {
		return res
	}

	cluster := d.editCluster()
	s := &pb.Stream{
		Id: cluster.NextStreamId, Name: c.GetName(), Status: pb.StreamStatus_STREAM_STATUS_CREATING,
		Mode: c.GetMode(), CreatedMs: d.now, RetentionHours: retentionOf(c), Tags: c.GetTags(),
		MaxRecordKib: c.GetMaxRecordKib(), NextShardNumber: c.GetShardCount(),
		TransitionAfterMs: c.GetTransitionAfterMs(), WarmMibps: c.GetWarmMibps(), AutoDistribution: c.GetAutoDistribution(),
	}
	s.Mode = cmp.Or(s.Mode, pb.StreamMode_STREAM_MODE_PROVISIONED)
	s.MaxRecordKib = cmp.Or(s.MaxRecordKib, defaultMaxRecordKib)
	cluster.NextStreamId++

	shards := make([]*pb.Shard, c.GetShardCount())
	for i, r := range stream.UniformRanges(len(shards)) {
		shards[i] = &pb.Shard{
			StreamId: s.GetId(), Number: uint32(i), State: pb.ShardState_SHARD_STATE_CREATING, CreatedMs: d.now,
			Range: NewHashRange(r),
		}
		d.placeShard(shards[i], c.GetPlacement()[i].GetNodeIds())
	}
	res := &pb.CommandResult{StreamId: s.GetId()}
	if n := c.GetNewQueue(); n != nil {
		d.attachQueue(s, n.GetQueue())
		res.Current = uint64(d.now)
	}
	if n := c.GetNewMirror(); n != nil {
		d.attachMirror(s, shards, n)
		if n.GetReplaces() != 0 {
			d.replaceStream(s, n)
		}
	}
	if c.GetLeaseStore() {
		// The empty Queue makes gateways of feature level 7 hide this ledger from clients too.
		s.LeaseStore, s.Queue = true, &pb.Queue{}
		s.RetentionHours = 0
	}
	d.addStream(s, shards)
	return res
}

// addStream adds a new stream, whose name must be free.
func (d *draft) addStream(s *pb.Stream, shards []*pb.Shard) {
	e := &entry{stream: s, shards: shards, open: countOpen(s, shards)}
	d.put(e)
	d.open += e.open
	d.ownNames().Insert([]byte(s.GetName()), s.GetId())
}

// placeShard assigns replicas to a new shard. The shard has no leader and no
// in-sync set until all replicas are on disk; see form.
func (d *draft) placeShard(sh *pb.Shard, nodes []string) {
	for _, node := range nodes {
		sh.Replicas = append(sh.Replicas, d.newReplica(node))
	}
	sh.ReplicationFactor = uint32(len(nodes))
	sh.MinInSync = uint32(min(2, len(nodes)))
	sh.Epoch, sh.Version = 1, 1
}

// RefusesStream reports whether Apply would refuse a CreateStream regardless of
// its placement. The caller must have set the command's time.
func (s *State) RefusesStream(c *pb.Command) bool {
	return newDraft(s, s.index, c).checkCreation(c.GetCreateStream()) != nil
}

func retentionOf(c *pb.CreateStream) uint32 {
	return cmp.Or(c.GetRetentionHours(), stream.DefaultRetentionHours)
}

// checkCreation checks a CreateStream, except for its placement.
func (d *draft) checkCreation(c *pb.CreateStream) *pb.CommandResult {
	if c.GetNewMirror() != nil {
		if res := checkNewMirror(c); res != nil {
			return res
		}
	}
	if c.GetLeaseStore() {
		return d.checkLeaseStore(c)
	}
	if c.GetNewQueue() != nil {
		return d.checkQueue(c)
	}
	if c.GetName() == "" || c.GetShardCount() == 0 {
		return refuse(stream.Invalid, "a stream needs a name and at least one shard")
	}
	if strings.HasPrefix(c.GetName(), hiddenPrefix) {
		return refuse(stream.Invalid, "names that begin with %q are for deleted streams", hiddenPrefix)
	}
	if why := RetentionObstacle(d.brokers, int64(retentionOf(c))); why != "" {
		return refuse(stream.Invalid, "%s", why)
	}
	if c.GetNewMirror().GetReplaces() != 0 {
		return d.checkReplacement(c)
	}
	if old := d.StreamByName(c.GetName()); old != nil {
		res := refuse(stream.AlreadyExists, "stream %q exists", c.GetName())
		res.StreamId, res.Status = old.GetId(), ClientStatus(old)
		return res
	}
	if limit, creating := c.GetCreatingLimit(), uint64(d.counts.creating); limit > 0 && creating >= uint64(limit) {
		return limited(pb.Refusal_REFUSAL_CREATING_LIMIT, creating, limit, "streams CREATING")
	}
	if res := d.checkTenant(c.GetName(), 1, int(c.GetShardCount())); res != nil {
		return res
	}
	if res := d.checkShardQuota(uint64(c.GetShardCount())); res != nil {
		return res
	}
	if c.GetMode() == pb.StreamMode_STREAM_MODE_ON_DEMAND {
		if res := d.checkOnDemand(); res != nil {
			return res
		}
	}
	if res := checkDistribution(c.GetAutoDistribution(), c.GetMode()); res != nil {
		return res
	}
	if c.GetWarmMibps() > 0 {
		return d.checkWarm(c.GetMode())
	}
	return nil
}

func (d *draft) checkOnDemand() *pb.CommandResult {
	limit, current := d.cluster.GetLimits().GetOnDemandStreams(), uint64(d.counts.onDemand)
	if limit == 0 || current < uint64(limit) {
		return nil
	}
	return limited(pb.Refusal_REFUSAL_ON_DEMAND_LIMIT, current, limit, "on-demand streams")
}

func (s *State) countStreams(is func(*pb.Stream) bool) (n uint64) {
	for e := range s.table.all {
		if is(e.stream) {
			n++
		}
	}
	return n
}

func limited(why pb.Refusal, current uint64, limit uint32, what string) *pb.CommandResult {
	return figures(because(why, refuse(stream.LimitExceeded, "%d %s, the limit is %d", current, what, limit)), current, uint64(limit))
}

// checkPlacement refuses a placement that does not fit the current state. After
// a refusal with Kind Stale, the proposer may retry with a new placement.
func (d *draft) checkPlacement(placement []*pb.ReplicaNodes, shards int) *pb.CommandResult {
	if len(placement) != shards {
		return refuse(stream.Stale, "placement for %d shards instead of %d", len(placement), shards)
	}
	for i, p := range placement {
		if len(p.GetNodeIds()) == 0 {
			return refuse(stream.Stale, "no node for shard %d", i)
		}
		for j, node := range p.GetNodeIds() {
			for _, other := range p.GetNodeIds()[:j] {
				if node == other {
					return refuse(stream.Invalid, "two replicas of shard %d on node %q", i, node)
				}
			}
			if d.Broker(node).GetState() != pb.BrokerState_BROKER_STATE_LIVE {
				return refuse(stream.Stale, "shard %d placed on node %q, which is not live", i, node)
			}
		}
	}
	return nil
}

// activateStream ends CREATING, once the first replicas of all shards are on their disks.
func (d *draft) activateStream(c *pb.ActivateStream) *pb.CommandResult {
	e := d.entry(c.GetStreamId())
	if e == nil {
		return refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	}
	if e.stream.GetStatus() != pb.StreamStatus_STREAM_STATUS_CREATING || d.now < e.stream.GetTransitionAfterMs() || IsRestoring(e.stream) {
		return wrongState(e.stream)
	}
	for _, sh := range e.shards {
		if node, waits := awaits(sh); waits {
			res := wrongState(e.stream)
			res.Detail += ": shard " + stream.ShardName(sh.GetNumber()) + " waits for a replica on " + node
			return res
		}
	}
	s := d.editStream(c.GetStreamId())
	s.Status, s.TransitionAfterMs = pb.StreamStatus_STREAM_STATUS_ACTIVE, 0
	for _, sh := range e.shards {
		if sh.GetState() == pb.ShardState_SHARD_STATE_CREATING {
			d.editShard(sh.GetStreamId(), sh.GetNumber()).State = pb.ShardState_SHARD_STATE_OPEN
		}
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

// awaits reports whether a shard still waits for one of its initial replicas,
// and returns that replica's node. Replicas added after the shard formed do not
// count.
func awaits(sh *pb.Shard) (node string, waits bool) {
	for _, r := range sh.GetReplicas() {
		if r.GetState() == pb.ReplicaState_REPLICA_STATE_CREATED {
			continue
		}
		isNewMember := r.GetState() == pb.ReplicaState_REPLICA_STATE_NEW && slices.Contains(sh.GetInSync(), r.GetId())
		if !IsFormed(sh) || isNewMember {
			return r.GetNodeId(), true
		}
	}
	return "", !IsFormed(sh)
}

// deleteStream begins a deletion. If the command has a keep time, the stream stays available for an
// undelete (deleted.go). Otherwise it becomes DELETING, which tells the brokers to delete its replicas.
func (d *draft) deleteStream(c *pb.DeleteStream) *pb.CommandResult {
	s := d.streamToDelete(c)
	if s == nil || isHidden(s) {
		return refuse(stream.NotFound, "no stream %q (%d)", c.GetName(), c.GetStreamId())
	}
	if IsDeleted(s) {
		return wrongState(s)
	}
	if s.GetProtected() { // first, so that nobody deletes the stream's queues in vain
		res := because(pb.Refusal_REFUSAL_PROTECTED, wrongState(s))
		res.Detail = "the stream is protected"
		return res
	}
	if s.GetLeaseStore() {
		return refuse(stream.Invalid, "the ledger of the lease store can't be deleted")
	}
	if res := checkDeliveriesAllowDeletion(s); res != nil {
		return res
	}
	if len(s.GetConsumers()) > 0 && !c.GetWithConsumers() {
		res := because(pb.Refusal_REFUSAL_HAS_CONSUMERS, wrongState(s))
		res.Detail = "the stream has consumers"
		return res
	}
	s = d.editStream(s.GetId())
	if c.GetKeepMs() > 0 && canBeKept(s) {
		s.Deletion = &pb.Deletion{Name: s.GetName(), AtMs: d.now, KeepMs: c.GetKeepMs(), TransitionAfterMs: c.GetTransitionAfterMs()}
	} else {
		s.Status, s.TransitionAfterMs = pb.StreamStatus_STREAM_STATUS_DELETING, c.GetTransitionAfterMs()
	}
	d.recount(d.entry(s.GetId()))
	return &pb.CommandResult{StreamId: s.GetId()}
}

// removeStream ends a deletion, and frees the stream's name.
func (d *draft) removeStream(c *pb.RemoveStream) *pb.CommandResult {
	s := d.Stream(c.GetStreamId())
	if s == nil {
		return refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	}
	if IsSoftDeleted(s) {
		return d.hide(s)
	}
	if s.GetStatus() != pb.StreamStatus_STREAM_STATUS_DELETING || d.now < s.GetTransitionAfterMs() {
		return wrongState(s)
	}
	if IsQueue(s) {
		d.detachQueue(s)
	}
	d.remove(s.GetId())
	return &pb.CommandResult{StreamId: s.GetId()}
}

func (d *draft) setRetention(c *pb.SetRetention) *pb.CommandResult {
	s := d.Stream(c.GetStreamId())
	if s == nil {
		return refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	}
	if s.GetStatus() != pb.StreamStatus_STREAM_STATUS_ACTIVE {
		return wrongState(s)
	}
	hours, current := c.GetHours(), s.GetRetentionHours()
	isWrongWay := (c.GetIncrease() && hours < current) || (!c.GetIncrease() && hours > current)
	if isWrongWay || !retentionsOf(d.brokers).Contains(int64(hours)) {
		res := refuse(stream.Invalid, "cannot change the retention to %d hours from %d", hours, current)
		return figures(res, uint64(current), 0)
	}
	if hours != current {
		expired := ExpiredBefore(d.cluster, s, d.now)
		s = d.editStream(s.GetId())
		if d.mayJump {
			// Expired records must stay expired, even if a broker still has them,
			// because their data keys may be gone.
			s.ExpiredBeforeMs = expired
		}
		s.RetentionHours = hours
		d.beginUpdate(s, c.GetTransitionAfterMs())
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

func (d *draft) addTags(c *pb.AddTags) *pb.CommandResult {
	old, res := d.tagsOf(c)
	if res != nil {
		return res
	}
	tags := make(map[string]string, len(old)+len(c.GetTags()))
	maps.Copy(tags, old)
	maps.Copy(tags, c.GetTags())
	if len(tags) > int(c.GetLimit()) {
		return figures(refuse(stream.LimitExceeded, "%d tags exceed the limit of %d", len(tags), c.GetLimit()),
			uint64(len(old)), uint64(c.GetLimit()))
	}
	if res := mayGrow(d.Stream(c.GetStreamId()), tagsSize(tags)-tagsSize(old)); res != nil {
		return res
	}
	if !maps.Equal(tags, old) {
		d.setTags(c, tags)
	}
	return &pb.CommandResult{StreamId: c.GetStreamId()}
}

func (d *draft) removeTags(c *pb.RemoveTags) *pb.CommandResult {
	old, res := d.tagsOf(c)
	if res != nil {
		return res
	}
	tags := maps.Clone(old)
	for _, key := range c.GetKeys() {
		delete(tags, key)
	}
	if len(tags) != len(old) {
		d.setTags(c, tags)
	}
	return &pb.CommandResult{StreamId: c.GetStreamId()}
}

// tagged names a stream, or one of its consumers or channels.
type tagged interface {
	GetStreamId() uint64
	GetConsumer() *pb.ConsumerRef
	GetChannelId() string
}

// tagsOf returns the tags of a resource. It refuses unless the stream is ACTIVE or UPDATING, because
// tags can change only then.
func (d *draft) tagsOf(t tagged) (map[string]string, *pb.CommandResult) {
	s := d.Stream(t.GetStreamId())
	if s == nil {
		return nil, refuse(stream.NotFound, "no stream %d", t.GetStreamId())
	}
	switch s.GetStatus() {
	case pb.StreamStatus_STREAM_STATUS_ACTIVE, pb.StreamStatus_STREAM_STATUS_UPDATING:
	default:
		return nil, wrongState(s)
	}
	switch {
	case t.GetChannelId() != "":
		if c := ChannelByID(s, t.GetChannelId()); c != nil {
			return c.GetTags(), nil
		}
		return nil, noChannel(t.GetChannelId())
	case t.GetConsumer() != nil:
		c, res := findConsumer(s, t.GetConsumer())
		return c.GetTags(), res
	}
	return s.GetTags(), nil
}

func (d *draft) setTags(t tagged, tags map[string]string) {
	switch id := t.GetStreamId(); {
	case t.GetChannelId() != "":
		c := proto.CloneOf(ChannelByID(d.Stream(id), t.GetChannelId()))
		c.Tags = tags
		d.putChannel(id, c)
	case t.GetConsumer() != nil:
		d.editConsumer(id, t.GetConsumer(), func(c *pb.Consumer) { c.Tags = tags })
	default:
		d.editStream(id).Tags = tags
	}
}
