package metadata

import (
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// LeaseLedger is the name of the internal stream that holds the lease store. The first CreateTable
// creates it.
const LeaseLedger = "leases/store"

// checkLeaseStore checks the CreateStream for LeaseLedger, except for its placement. No quota
// applies. If the ledger exists, the command succeeds and changes nothing.
func (d *draft) checkLeaseStore(c *pb.CreateStream) *pb.CommandResult {
	if c.GetName() != LeaseLedger || !hasOneProvisionedShard(c) || c.GetNewQueue() != nil {
		return refuse(stream.Invalid, "the lease store needs the name %q and one provisioned shard", LeaseLedger)
	}
	if old := d.StreamByName(LeaseLedger); old != nil {
		return &pb.CommandResult{StreamId: old.GetId()}
	}
	return nil
}
