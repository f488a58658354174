package metadata

import pb "shardstream/proto/shardstream/v1"

// The cluster that made a backup may still run. A cluster that is restored from that backup would then call the same functions
// and write to the same destinations. So its deliveries wait until an operator resumes them. Pulled deliveries, whose clients
// fetch the records themselves (see Kind.Pulled), do not wait.
//
// The wait is one flag of the cluster, and changes no consumer's settings. Mirrors need no wait, because a restore marks them as
// broken, and a broken mirror copies nothing.

// DeliveriesWait reports whether gateways must leave all deliveries alone.
//
// No command's result may depend on this, because brokers of release 2.0.0 do not know the wait.
func (m *View) DeliveriesWait() bool { return m.Cluster.GetDeliveriesWait() }

// HasDeliveries reports whether any stream has a delivery that is not pulled. A soft-deleted stream counts, because it can come back.
func (s *State) HasDeliveries() bool {
	for e := range s.table.all {
		for _, k := range kinds {
			if !k.Pulled && k.store.count(e.stream) > 0 {
				return true
			}
		}
	}
	return false
}

// resumeSinceMs marks a Rebalance command as the one of ResumeDeliveries. No real rebalance has this start time, so apply.go
// passes a command with it to resumeDeliveries instead of rebalance.
const resumeSinceMs = -1

// ResumeDeliveries returns the command that ends the wait after a restore.
//
// A restored cluster can run with --hold-upgrade, which allows a rollback to release 2.0.0. That release must then be able
// to replay the Raft log, so the command can't have a new type. It takes the form of the end of a rebalance that never began,
// which that release accepts and ignores.
func ResumeDeliveries() *pb.Command {
	return &pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{End: true, SinceMs: resumeSinceMs}}}
}

func (d *draft) resumeDeliveries() *pb.CommandResult {
	d.editCluster().DeliveriesWait = false
	return &pb.CommandResult{}
}
