package metadata

import pb "shardstream/proto/shardstream/v1"

// neededLevel returns the feature level that a command needs, or 0 if the previous release applies it correctly.
func neededLevel(c *pb.Command) uint32 {
	switch op := c.GetOp().(type) {
	case *pb.Command_ChangeChannel:
		if usesChannelUpdates(op.ChangeChannel) {
			return FeatureChannelUpdates
		}
	case *pb.Command_FinishUpgrade:
		if level := op.FinishUpgrade.GetLevel(); level > FeatureLevel { // no broker could start afterwards
			return level
		}
	}
	return 0
}

func usesChannelUpdates(c *pb.ChangeChannel) bool {
	updatesSchema := c.GetUpdate().GetTable() != nil
	countsFields := c.GetFinish().GetTotals().GetUnknownFields() > 0 || len(c.GetFinish().GetUnknownNames()) > 0
	redelivers := c.GetRedeliver() != nil || c.GetEndRedelivery() != nil
	splitsRecords := c.GetPlan().GetRound().GetKeyVersion() > 1
	return c.GetFeatureLevel() > 0 || updatesSchema || countsFields || redelivers || splitsRecords
}
