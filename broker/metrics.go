package broker

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/broker/storage/recordlog"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

// scrape has the costly inputs of the metrics, which one scrape gathers only once.
type scrape struct {
	b       *Broker
	log     recordlog.Stats
	shards  shardCounts
	raft    raftfsm.Status
	leaders *pb.LeadersStatus // nil unless this node is the raft leader
}

var metrics = []struct {
	name, help string
	kind       prometheus.ValueType
	value      func(scrape) float64
}{
	{"shardstream_log_appends_total", "Record batches appended.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.log.Appends) }},
	{"shardstream_log_appended_bytes_total", "Bytes of record batches appended, after compression.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.log.AppendBytes) }},
	{"shardstream_journal_frames_total", "Journal frames written: groups of batches that share one write and one fdatasync.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.log.Frames) }},
	{"shardstream_journal_syncs_total", "fdatasync calls on the journal.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.log.Fdatasyncs) }},
	{"shardstream_journal_bytes", "Bytes of journal that a restart would replay.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.log.JournalSize) }},
	{"shardstream_log_tail_bytes", "Bytes of recent batches kept in memory.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.log.RecentBytes) }},
	{"shardstream_log_checkpoints_total", "Checkpoints, which free old journal files.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.log.Checkpoints) }},
	{"shardstream_log_open_files", "Segment files held open.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.log.OpenSegments) }},
	{"shardstream_log_damage_found_total", "Ranges of stored records that failed their checksum when they were read or scrubbed, including those that were repaired since.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.log.Corruption) }},
	{"shardstream_log_shared_bytes", "Bytes of the files in which the records of slow shards wait for a write of their own. From 3 GiB on, puts slow down.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.log.SharedBytes) }},
	{"shardstream_log_compression_pending_bytes", "Bytes of stored batches that are not compressed yet. They rise while the broker is short of CPU or disk time, and fall when it catches up.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.log.UntriedBytes) }},
	{"shardstream_log_background_window_bytes", "Bytes of flushes, catch-up and reads of old records that may be in flight at the disk. It shrinks when they delay the journal.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.log.BackgroundWindow) }},
	{"shardstream_log_background_wait_seconds_total", "Time that flushes, catch-up and reads of old records have waited for their turn at the disk. Its rate is the average number that wait.", prometheus.CounterValue, func(s scrape) float64 { return s.log.BackgroundWait.Seconds() }},
	{"shardstream_log_scrubbed_bytes_total", "Bytes of cold segments that the scrub has read and verified.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.log.ScrubbedBytes) }},
	{"shardstream_disk_free_bytes", "Free bytes on the fullest file system that the node writes to.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.log.DiskFree) }},
	{"shardstream_disk_usage_ratio", "Share of this node's capacity that its replicas use. At 1, it refuses puts.", prometheus.GaugeValue, func(s scrape) float64 { return s.b.host.DiskUsage() }},
	{"shardstream_disk_missing_bytes", "On the raft leader: bytes of disk space that are missing for the copies that wait.", prometheus.GaugeValue, func(s scrape) (bytes float64) {
		for _, shortage := range s.b.controller.Placement(false).GetShortages() {
			bytes += float64(shortage.MissingBytes)
		}
		return bytes
	}},
	{"shardstream_slow_broker_findings_total", "Times that this node has found a broker, or itself, far slower than its peers.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.b.host.Slow().Decided()) }},
	{"shardstream_saturated_disks", "1 while load saturates this broker's disk.", prometheus.GaugeValue, func(s scrape) float64 { return float64(toInt(s.b.host.IsSaturated())) }},
	{"shardstream_read_memory_ratio", "Share of the memory for responses to readers that is in use. From 0.75, reads may wait.", prometheus.GaugeValue, func(s scrape) float64 {
		return float64(max(s.b.host.ReadMemory.InUse(), s.b.host.TipMemory.InUse())) / float64(s.b.host.ReadMemory.Size)
	}},
	{"shardstream_disk_full", "1 while puts are refused because the free disk is below --disk-reserve, or inodes or a disk quota are exhausted.", prometheus.GaugeValue, func(s scrape) float64 { return float64(toInt(s.b.records.DiskFull())) }},
	{"shardstream_damaged_ranges", "Ranges of stored records that failed their checksum and await `shardstream cluster recover`.", prometheus.GaugeValue, func(s scrape) float64 { return float64(len(s.b.records.Corruption())) }},
	{"shardstream_shards_leading", "Shards that this node leads.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.b.host.Leading()) }},
	{"shardstream_load_ratio", "This node's load in the last second. At 1 or more, the node is busy, and shard leaders move to brokers that have room.", prometheus.GaugeValue, func(s scrape) float64 { return s.b.load.Ratio() }},
	{"shardstream_groups_gathered", "On the raft leader: groups of brokers in which one broker leads all shards.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.leaders.GetGathered()) }},
	{"shardstream_groups_spread", "On the raft leader: groups of brokers in which all brokers lead.", prometheus.GaugeValue, func(s scrape) float64 {
		return float64(s.leaders.GetBusy() + s.leaders.GetCalming() + s.leaders.GetLarge())
	}},
	{"shardstream_shards_offline", "Shards of the cluster that need a leader and have none, including closed shards.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.shards.leaderless) }},
	{"shardstream_shards_below_min_in_sync", "Shards of the cluster with fewer live in-sync replicas than puts need. Their puts wait.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.shards.belowFloor) }},
	{"shardstream_shards_under_replicated", "Shards of the cluster with fewer in-sync replicas than wanted.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.shards.under) }},
	{"shardstream_last_copies", "Copies in the cluster with acknowledged records that their shards have lost. They await `shardstream cluster salvage`.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.shards.lastCopies) }},
	{"shardstream_shards_lacking_records", "Shards in which this node has found that the leader lacks acknowledged records of another copy.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.b.host.CountMissingCommitted()) }},
	{"shardstream_shards_forgotten", "1 if this node has moved shards to trash/ that its metadata did not know, until an operator accepts that.", prometheus.GaugeValue, func(s scrape) float64 { return float64(toInt(s.b.forgottenNote() != "")) }},
	{"shardstream_replica_alarms", "Brokers on which this node has found, in the last 15 minutes, a copy without records that it must have.", prometheus.GaugeValue, func(s scrape) float64 { return float64(len(s.b.host.Alarms())) }},
	{"shardstream_shards_acknowledging_two", "Shards of the cluster whose puts wait for any two of three disks, and not for all in-sync replicas.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.shards.spare) }},
	{"shardstream_acknowledge_two", "1 if this node runs with --acknowledge two.", prometheus.GaugeValue, func(s scrape) float64 { return float64(toInt(s.b.cfg.AcknowledgeTwo)) }},
	{"shardstream_catch_up_remaining_bytes", "About how many bytes the followers of this node's shards are behind.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.b.host.Remaining()) }},
	{"shardstream_replication_cross_zone_bytes_total", "Bytes of batches that this node has sent to followers in other zones.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.b.host.CrossZoneBytes()) }},
	{"shardstream_raft_term", "Raft's term. It increases with each election of a raft leader.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.raft.Term) }},
	{"shardstream_raft_leader", "1 on the raft leader.", prometheus.GaugeValue, func(s scrape) float64 { return float64(toInt(s.raft.Leading)) }},
	{"shardstream_brokers_fenced", "Fenced brokers, which the cluster treats as dead.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.shards.fenced) }},
	{"shardstream_epochs", "Sum of all shards' epochs. It increases with each election of a shard leader, and decreases when a stream is deleted.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.shards.epochs) }},
	{"shardstream_repeats_total", "Puts that were recognised as retries of stored ones, and not stored again.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.b.host.Memory.Duplicates()) }},
	{"shardstream_requests_forgotten_early_total", "Requests that were forgotten early because the memory for them is limited. Their retries are stored again.", prometheus.CounterValue, func(s scrape) float64 { return float64(s.b.host.Memory.EarlyEvictions()) }},
	{"shardstream_deduplication_window_seconds", "For how long this broker recognises retries of puts. Below 120, it gets more batches than it can remember.", prometheus.GaugeValue, func(s scrape) float64 { return s.b.host.Memory.Window().Seconds() }},
	{"shardstream_disk_stalled", "1 while a call to the disk takes longer than a second, and longer than the load explains.", prometheus.GaugeValue, func(s scrape) float64 { return float64(toInt(s.b.watchdog.Stalled())) }},
	{"shardstream_clock_skew_seconds", "By how much this node's clock is ahead of the cluster's.", prometheus.GaugeValue, func(s scrape) float64 { return s.b.clock.Skew().Seconds() }},
	{"shardstream_metadata_index", "Raft index of this node's copy of the metadata.", prometheus.GaugeValue, func(s scrape) float64 { return float64(s.b.meta.State().Index()) }},
}

var folderFree = prometheus.NewDesc("shardstream_folder_free_bytes",
	"Free bytes on the data directory's file system, and on that of each directory in it that is on another disk.", []string{"folder"}, nil)

var slowBroker = prometheus.NewDesc("shardstream_slow_broker_ratio",
	"How many times as long as its peers a slow broker takes. The series of this node itself is 0 unless it is slow.", []string{"broker"}, nil)

// collector computes the metrics at each scrape.
type collector struct{ b *Broker }

func (c collector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

func (c collector) Collect(ch chan<- prometheus.Metric) {
	s := scrape{c.b, c.b.records.Stats(), countShards(c.b.meta.State()), c.b.meta.Status(), c.b.controller.Leaders()}
	for _, m := range metrics {
		ch <- prometheus.MustNewConstMetric(prometheus.NewDesc(m.name, m.help, nil, nil), m.kind, m.value(s))
	}
	for _, d := range c.b.records.Disks() {
		ch <- prometheus.MustNewConstMetric(folderFree, prometheus.GaugeValue, float64(d.Free), strings.ToValidUTF8(d.Folder, "?"))
	}
	ratios := map[string]float64{string(c.b.identity.NodeID): 0}
	for _, slow := range c.b.host.Slow().Verdicts().GetBrokers() {
		ratios[slow.NodeId] = float64(slow.TookNs) / float64(max(slow.PeersTookNs, 1))
	}
	for node, ratio := range ratios {
		ch <- prometheus.MustNewConstMetric(slowBroker, prometheus.GaugeValue, ratio, node)
	}
}

func toInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// shardCounts are totals of the whole cluster. belowFloor counts the shards below min-in-sync, under
// the under-replicated shards, and fenced the fenced brokers.
type shardCounts struct{ leaderless, belowFloor, under, spare, fenced, lastCopies, epochs int }

func countShards(state *metadata.State) (f shardCounts) {
	live := make(map[string]bool)
	for _, b := range state.Brokers() {
		live[b.NodeId] = b.State != pb.BrokerState_BROKER_STATE_FENCED
		f.fenced += toInt(!live[b.NodeId])
	}
	for _, s := range state.Streams() {
		for _, shard := range state.Shards(s.Id) {
			f.lastCopies += len(metadata.LastCopies(shard))
			f.epochs += int(shard.Epoch)
			f.leaderless += toInt(metadata.IsOffline(shard) && s.Status != pb.StreamStatus_STREAM_STATUS_DELETING)
			if shard.State != pb.ShardState_SHARD_STATE_OPEN && shard.State != pb.ShardState_SHARD_STATE_SEALING {
				continue
			}
			f.belowFloor += toInt(metadata.LiveInSync(shard, live) < int(shard.MinInSync))
			f.spare += toInt(shard.Spare > 0)
			f.under += toInt(metadata.IsUnderReplicated(shard, live))
		}
	}
	return f
}
