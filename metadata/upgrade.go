package metadata

import (
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// An upgraded broker registers with the level that the cluster has, until an operator or a broker proposes FinishUpgrade.
// The metadata has no other trace of a hold, because earlier releases would not know that trace.

// OldestHeldLevel is the lowest feature level that a broker can hold. It never rises, because a cluster may stay
// held through several releases.
const OldestHeldLevel = FeatureCopies

// A Release is an earlier release to which a held cluster can roll back.
type Release struct {
	Version string
	Level   uint32
}

// Releases lists the earlier releases from OldestHeldLevel on, the oldest first.
var Releases = []Release{
	{"1.0.0", FeatureCopies},
	{"1.1.0", FeatureVerdicts},
	{"1.2.0", FeatureBackupLevels},
	{"1.3.0", FeatureMirrorTrims},
	{"1.4.0", FeatureCarriedPositions},
	{"2.0.0", FeatureChannelUpdates},
}

// UntilUpgraded ends the refusal of a feature that needs FeatureLevel. A gateway can't tell a broker that
// holds the update from one of the previous release.
const UntilUpgraded = "until all brokers are updated and the update is finished, which also waits for the gateways: " +
	"see 'shardstream cluster upgrade status'"

// LevelOf returns the feature level that all brokers have, or 0 without brokers. Removed brokers do not count.
func LevelOf(brokers []*pb.Broker) (level uint32) {
	found := false
	for _, b := range brokers {
		if b.GetState() != pb.BrokerState_BROKER_STATE_GONE && (!found || b.GetFeatureLevel() < level) {
			level, found = b.GetFeatureLevel(), true
		}
	}
	return level
}

// HeldLevel returns the level that a hold keeps. That is FeatureLevel if the upgrade is finished, and
// OldestHeldLevel for a new cluster.
func (s *State) HeldLevel() uint32 {
	return min(max(LevelOf(s.brokers), OldestHeldLevel), FeatureLevel)
}

// finishUpgrade raises the level of all brokers. It refuses nothing: the previous release stops at this
// command, so a refusal would not keep the way back open. The operator's command checks the brokers beforehand.
func (d *draft) finishUpgrade(c *pb.FinishUpgrade) *pb.CommandResult {
	for b := BrokerBelowLevel(d.brokers, c.GetLevel()); b != nil; b = BrokerBelowLevel(d.brokers, c.GetLevel()) {
		b = proto.CloneOf(b)
		b.FeatureLevel = c.GetLevel()
		d.putBroker(b)
	}
	return &pb.CommandResult{}
}
