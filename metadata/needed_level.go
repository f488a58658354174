package metadata

import pb "shardstream/proto/shardstream/v1"

// neededLevel returns the feature level that a command needs, or 0 if the previous release applies it correctly.
func neededLevel(c *pb.Command) uint32 {
	switch op := c.GetOp().(type) {
	case *pb.Command_FinishUpgrade:
		if level := op.FinishUpgrade.GetLevel(); level > FeatureLevel { // no broker could start afterwards
			return level
		}
	case *pb.Command_BeginRestore, *pb.Command_EndRestore, *pb.Command_ResumeStream:
		return FeatureStreamRestore
	default:
		if owner := ownerOf(c); owner != nil {
			return owner.neededLevel(c)
		}
	}
	return 0
}
