package health

import (
	"strings"
	"time"

	"shardstream/internal/mtls"
	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has the checks of single brokers: their state, their disks, their clocks, and settings that should be equal.

func (x *examiner) nodes() {
	led := x.answers[x.v.Raft().Leader]
	for _, b := range x.v.Brokers() {
		n := x.v.Nodes[b.NodeId]
		name, at := "broker "+b.NodeId, b.GrpcAddress
		switch {
		case !n.Responds() && b.Maintenance: // reported below
		case !n.Responds() && b.State == pb.BrokerState_BROKER_STATE_STOPPING:
			x.find(Warning, x.orRetire("start it again when its maintenance is over", b), "%s was stopped on purpose", name)
		case mtls.MentionsExpiry(n.Problem): // see expiredPeers
		case !n.Responds():
			x.find(Warning, x.orRetire("start it, or check its log and its network", b), "%s at %s does not respond: %s%s", name, at, n.Problem, fenced(b))
		case n.Status.GetMetadataCheck().GetOutvoted(): // see metadataCheck
		case b.State == pb.BrokerState_BROKER_STATE_FENCED:
			x.find(Warning, "it rejoins automatically; if it does not within a minute, check its log", "%s responds, but is fenced%s", name, reason(b))
		case b.State == pb.BrokerState_BROKER_STATE_STOPPING:
			x.find(Warning, "start it again when it has stopped", "%s is stopping", name)
		case b.State == pb.BrokerState_BROKER_STATE_DRAINING:
			x.draining(b.NodeId)
		}
		if b.Maintenance {
			x.maintenance(b)
		}
		if n.Status == nil {
			continue
		}
		if id := x.v.Meta.Cluster.GetId(); n.Status.ClusterId != id {
			x.find(Critical, "stop it: two brokers use one address", "%s at %s belongs to another cluster, %s", name, at, n.Status.ClusterId)
		}
		if led && x.live[b.NodeId] && n.Status.Raft.GetLeaderNode() == "" {
			// A broker that is cut off never learns that it is fenced, so its metadata looks healthy.
			x.find(Warning, "check its network, and ask another broker with --broker", "%s does not hear the metadata's leader, so this report may be outdated", name)
		}
		if n.Status.DiskWriteError != "" {
			x.unwritableDisk(name, n.Status)
		} else if n.Status.DiskFull {
			where := ""
			if n.Status.DiskFolder != "" {
				where = " at " + n.Status.DiskFolder
			}
			x.find(Critical, "free disk space, add brokers and rebalance, shorten the retention of streams, "+
				"delete old records (shardstream stream trim NAME --before TIME), or purge deleted streams "+
				"(shardstream stream purge); then it accepts puts again", "the disk of %s is almost full (%s free%s): it accepts no puts", name, text.Bytes(n.Status.DiskFree), where)
		}
		if note := n.Status.ForgottenNote; note != "" {
			x.find(Critical, "stop it, and put back all its directories from the same time, or restore a backup; to accept the loss, delete "+note,
				"%s has lost its newest shards, because its metadata is older than its records", name)
		}
		if n.Status.OutOfFiles {
			x.find(Critical, "raise its limit (ulimit -n, LimitNOFILE) and restart it", "%s has too many open files: reads and puts may fail", name)
		}
		if n.Status.DiskStalled {
			x.find(Critical, "check the disk and the kernel log; the node stops by itself if this lasts", "the disk of %s does not respond", name)
		}
		x.metadataCheck(name, n.Status.MetadataCheck)
		x.disk(b.NodeId, time.Duration(n.Status.FsyncNs))
		x.clock(name, time.Duration(n.Status.ClockAheadMs)*time.Millisecond)
	}
	for _, m := range x.v.Members() {
		if x.v.Meta.Broker(m.NodeId) == nil && m.State == "alive" {
			x.find(Warning, "look at its log", "broker %s is up (gossip at %s), but has not joined the cluster yet", m.NodeId, m.Address)
		}
	}
}

// orRetire extends the remedy for a broker that is down by the next step that replaces the broker.
func (x *examiner) orRetire(start string, b *pb.Broker) string {
	if x.noQuorum { // no command can change the metadata
		return start
	}
	if x.v.AwaitsCopies() { // the metadata does not list the broker's copies yet
		return start
	}
	remove := "shardstream cluster remove " + b.NodeId
	drain := "shardstream cluster drain " + b.NodeId + " --wait"
	switch m := Drain(x.v, b.NodeId); {
	case m.Done && b.Draining:
		return "it is drained, so finish its replacement: " + remove
	case b.Draining:
		return start + "; or wait for its drain (" + m.String() + "), and then run: " + remove
	case m.Done && b.State == pb.BrokerState_BROKER_STATE_FENCED:
		return start + "; it has no replicas, so if it will not return: " + remove
	case len(m.Blocked) > 0:
		return start + "; if it will not return, add a broker, and run: " + drain
	}
	return start + "; if it will not return: " + drain
}

func (x *examiner) metadataCheck(name string, c *pb.MetadataCheck) {
	switch others := strings.Join(c.GetDiffersFrom(), ", "); {
	case c.GetOutvoted():
		x.find(Critical, "stop it, move its data directory away, and start it with an empty one (docs/runbooks/recovery.md)",
			"the metadata of %s differs from that of %s at raft index %d, so it leads no shards", name, others, c.Index)
	case others != "":
		x.find(Critical, "start all voters with the same release; a quorum of them then shows which broker has diverged (docs/runbooks/recovery.md)",
			"the metadata of %s differs from that of %s at raft index %d, and no quorum of the voters agrees", name, others, c.Index)
	}
}

// expiredPeers reports brokers that run, but can't be asked. This finding comes first, because the
// later ones take these brokers for dead.
func (x *examiner) expiredPeers() {
	for node, n := range sorted(x.v.Nodes) {
		if problem := n.Problem; mtls.MentionsExpiry(problem) {
			x.find(Critical, "renew it, and do not restart the broker; then run this command again, because the findings below assume that the broker is down",
				"broker %s runs, but refuses new connections: %s", node, problem)
		}
	}
}

// slowSync is the median time of a sync at which a disk causes a finding. A spinning disk needs about
// 10 ms.
const slowSync = 50 * time.Millisecond

// disk reports a high fsync latency on a broker that the cluster does not avoid, as when all disks are slow.
// The finding is only a note, because no record is at risk, and because
// rolling updates wait for a healthy cluster: a slow disk must not block them.
func (x *examiner) disk(node string, sync time.Duration) {
	if sync < slowSync || x.slow[node] != nil || x.isSaturated(node) {
		return
	}
	x.find(Note, "check the disk with 'iostat -x 1'; then follow ShardstreamDiskSlow in docs/runbooks/alerts.md",
		"the disk of broker %s is slow: an fsync takes %v", node, sync.Round(time.Millisecond))
}

// clockLimit is the offset from the cluster's time at which a broker's clock causes a warning.
// Arrival times stay within a second of the cluster's time regardless.
const clockLimit = 5 * time.Second

// clock reports a broker whose clock is far from the cluster's time.
func (x *examiner) clock(name string, ahead time.Duration) {
	if ahead.Abs() < clockLimit {
		return
	}
	where := "ahead of"
	if ahead < 0 {
		where = "behind"
	}
	x.find(Warning, "synchronise the machine's time (chronyc tracking, timedatectl)", "the clock of %s is %v %s the cluster time", name, ahead.Abs().Round(time.Second), where)
}

// limits checks that all brokers enforce shard limits, or none. Otherwise the limits
// of a shard depend on which broker leads it.
func (x *examiner) limits() {
	var with, without []string
	for _, b := range x.v.Meta.Brokers {
		switch {
		case !x.live[b.NodeId]:
		case b.ShardLimits:
			with = append(with, b.NodeId)
		default:
			without = append(without, b.NodeId)
		}
	}
	if len(with) > 0 && len(without) > 0 {
		x.find(Warning, "start all brokers with the same --shard-limits", "brokers %s enforce shard limits, and %s do not",
			strings.Join(with, ", "), strings.Join(without, ", "))
	}
}

func (x *examiner) draining(node string) {
	m := Drain(x.v, node)
	switch {
	case m.Done:
		x.find(Note, "shardstream cluster remove "+node+", or undrain it", "broker %s is drained: it has no replicas", node)
	case len(m.Blocked) > 0:
		x.find(Warning, "remove the obstacle, or cancel the drain: shardstream cluster undrain "+node, "the drain of broker %s can't finish: %s", node, strings.Join(m.Blocked, "; "))
	default:
		x.find(Note, "", "broker %s is being drained: %s", node, m)
	}
}

func fenced(b *pb.Broker) string {
	if b.State == pb.BrokerState_BROKER_STATE_FENCED {
		return "; it is fenced" + reason(b)
	}
	return ""
}

func reason(b *pb.Broker) string {
	if b.Reason == "" {
		return ""
	}
	return " (" + b.Reason + ")"
}

// dedupWindows reports the brokers that forget puts too early. These are notes, because the remedy needs a rolling restart.
func (x *examiner) dedupWindows() {
	for node, n := range sorted(x.v.Nodes) {
		window := time.Duration(n.Status.GetDedupWindowMs()) * time.Millisecond
		if window > 0 && window < stream.RepeatWindow {
			x.noteTopic("broker", "give the broker more memory, add brokers, or put more records per call; split any shard that gets over 8,000 calls per second",
				"broker %s deduplicates retries for only %d s instead of %d s, so a later retry of a put can be stored twice",
				node, window/time.Second, stream.RepeatWindow/time.Second)
		}
	}
}
