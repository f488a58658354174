package metadata

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// A hold (--hold-upgrade) keeps a rollback possible: the upgraded broker registers with the feature level that the cluster has,
// until an operator or a broker proposes FinishUpgrade. The metadata does not store the hold itself, because the previous release
// would not know such a field.

// Releases names the releases that can run in one cluster, by their feature levels.
var Releases = map[uint32]string{MinLevel: "2.0.0", FeatureLevel: "2.1.0"}

// UntilUpgraded ends the refusal of a feature that needs FeatureLevel. A gateway can't tell a broker that
// holds the upgrade from one of the previous release.
const UntilUpgraded = "until all brokers are upgraded and the upgrade is finished, which also waits for the gateways: " +
	"see 'shardstream cluster upgrade status'"

// CheckMinLevel returns an error, with the ways forward, if a cluster has a level below MinLevel.
func CheckMinLevel(brokers []*pb.Broker) error {
	if BrokerBelowLevel(brokers, MinLevel) == nil {
		return nil
	}
	return fmt.Errorf("the cluster has metadata level %d, and this release needs level %d: "+
		"run all brokers and gateways with release %s and then run 'shardstream cluster upgrade finish', "+
		"or stop all brokers and start them with this release without --hold-upgrade, which rules out a rollback",
		LevelOf(brokers), MinLevel, Releases[MinLevel])
}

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
// MinLevel for a new cluster.
func (s *State) HeldLevel() uint32 {
	return min(max(LevelOf(s.brokers), MinLevel), FeatureLevel)
}

// finishUpgrade raises the level of all brokers. It refuses nothing: the previous release stops at this
// command, so a refusal would not keep a rollback possible. The operator's command checks the brokers beforehand.
func (d *draft) finishUpgrade(c *pb.FinishUpgrade) *pb.CommandResult {
	for b := BrokerBelowLevel(d.brokers, c.GetLevel()); b != nil; b = BrokerBelowLevel(d.brokers, c.GetLevel()) {
		b = proto.CloneOf(b)
		b.FeatureLevel = c.GetLevel()
		d.putBroker(b)
	}
	return &pb.CommandResult{}
}
