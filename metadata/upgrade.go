package metadata

import (
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// A broker holds an update by registering with the previous release's level. The metadata has no other
// trace of a hold, because the previous release would not know that trace.

// PreviousLevel is the feature level of the previous release.
const PreviousLevel = FeatureCopies

// UntilUpdated ends the refusal of a feature that needs FeatureLevel. A gateway can't tell a broker that
// holds the update from one of the previous release.
const UntilUpdated = "until all brokers are updated and the update is finished: see 'shardstream cluster upgrade status'"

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

// HeldLevel returns the level that leaves the cluster a way back to the previous release, or FeatureLevel
// if the update is finished.
func (s *State) HeldLevel() uint32 {
	if LevelOf(s.brokers) < FeatureLevel {
		return PreviousLevel
	}
	return FeatureLevel
}

// finishUpgrade raises the level of all brokers. It refuses nothing: the previous release stops at this
// command, so a refusal would not keep the way back open. The operator's command checks the brokers beforehand.
func (d *draft) finishUpgrade(c *pb.FinishUpgrade) *pb.CommandResult {
	for b := Lacking(d.brokers, c.GetLevel()); b != nil; b = Lacking(d.brokers, c.GetLevel()) {
		b = proto.CloneOf(b)
		b.FeatureLevel = c.GetLevel()
		d.putBroker(b)
	}
	return &pb.CommandResult{}
}
