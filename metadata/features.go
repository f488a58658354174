package metadata

import (
	"fmt"
	"strings"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// During a rolling upgrade, brokers of two releases work together. An older broker stops permanently at a
// command that it does not know, and misapplies a command that has a field it does not know. So nobody
// proposes such a command until all brokers have registered with the feature level that it needs.
//
// A hold (--hold-upgrade) makes an upgraded broker register with the previous level, so that a rollback stays possible.
const (
	// MinLevel is the feature level of the previous release. No broker or gateway serves below it, and a hold keeps it.
	MinLevel = 16
	// FeatureLevel is the feature level of this release.
	FeatureLevel = 17
)

const (
	// FeatureDecoding is the level at which the plans of channels can have DecodingKeyVersion.
	FeatureDecoding = 17
	// FeatureBlocks is the level at which brokers compress their segments and their journals' directories.
	FeatureBlocks = 17
	// FeatureRetention is the level at which a retention period can be outside AWS's range.
	FeatureRetention = 17
	// FeatureStreamRestore is the level at which an operator can restore one stream.
	FeatureStreamRestore = 17
	// FeatureBackupFailures is the level at which a location's note keeps its last failure.
	FeatureBackupFailures = 17
)

// These levels changed the effect of existing commands. Only the replay of an old Raft log needs them.
const (
	FeatureIncarnation        = 2  // a registration names the disk's last incarnation
	FeatureSwapCorrupt        = 4  // a corrupt replica is replaced even at min-in-sync
	FeatureGaps               = 5  // the cluster time has gaps, and can go back
	FeatureCopies             = 11 // shards have spares
	FeatureVerdicts           = 12 // a verdict on a replica ends with its reason
	FeatureBackupLevels       = 13 // a backup command reports its level
	FeatureMirrorTrims        = 14 // mirrors have trims and size limits
	FeatureUndoReplace        = 14 // a replaced stream remembers its mirror
	FeatureMarkedReplacements = 15 // a mirror remembers that it has replaced a stream
	FeatureRenameReplaced     = 15 // a replaced stream can come back under another name
	FeatureChannelUpdates     = 16 // only a gateway of this level delivers a channel with a new schema or with split records
)

// CommandName returns a command's name for logs and errors.
func CommandName(c *pb.Command) string {
	name := fmt.Sprintf("%T", c.GetOp())
	return name[strings.LastIndexByte(name, '_')+1:]
}

// BrokerBelowLevel returns a broker that lacks a feature level, or nil if all have it. Removed brokers do not count.
func BrokerBelowLevel(brokers []*pb.Broker, level uint32) *pb.Broker {
	for _, b := range brokers {
		if b.GetFeatureLevel() < level && b.GetState() != pb.BrokerState_BROKER_STATE_GONE {
			return b
		}
	}
	return nil
}

// AllHave reports whether all brokers of the cluster have a feature level.
func (s *State) AllHave(level uint32) bool { return BrokerBelowLevel(s.brokers, level) == nil }

// CheckFeature returns an error if a broker does not know a command yet. The error's Kind
// is Stale and not Unavailable, because callers would wait after Unavailable, and an upgrade
// takes too long for that.
func (s *State) CheckFeature(c *pb.Command) error {
	level := neededLevel(c)
	if level == 0 || s.AllHave(level) {
		return nil
	}
	return stream.Errorf(stream.Stale, "broker.propose", "%s is not possible %s", CommandName(c), UntilUpgraded)
}

// TooOld returns why a broker with this feature level must not join, or "" if
// it may. Once all brokers have a level, the log can contain commands that need
// the level, and an older broker would stop at the first of them.
//
// Brokers below FeatureGaps do not know this rule, so it applies only once all
// brokers have FeatureGaps.
func (s *State) TooOld(node string, level uint32) string {
	if floor := LevelOf(s.brokers); floor < FeatureGaps || level >= floor {
		return ""
	}
	return fmt.Sprintf("broker %q runs an older release than this cluster needs since its upgrade: start it with the release of the other brokers", node)
}
