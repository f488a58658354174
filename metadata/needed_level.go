package metadata

import pb "shardstream/proto/shardstream/v1"

// neededLevel returns the feature level that a command needs, or 0 if the previous release applies it correctly.
func neededLevel(c *pb.Command) uint32 {
	switch op := c.GetOp().(type) {
	case *pb.Command_FinishUpgrade:
		// FinishUpgrade itself raises the level, so it needs none. But no broker could start after a level above this release's,
		// and returning that level makes CheckFeature refuse the command.
		if level := op.FinishUpgrade.GetLevel(); level > FeatureLevel {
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
