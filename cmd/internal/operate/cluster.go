// Package operate has the commands for the operator of a cluster: its brokers, backups, archive, certificates, keys and
// permissions.
//
// They check flags, ask before a loss, and print results. Package admin/health judges the cluster. Each command is a struct that
// the kong library fills from the command line: its tags define the flags, Help returns the long help, and Run runs it.
//
// These terms recur:
//   - A view (health.View) is the metadata as one broker has it, together with the status of the nodes that were asked.
//   - To propose a command is to send it to the brokers' Raft log.
//   - To give up records is to accept their loss permanently, so that readers can continue behind them (see package loss).
//   - A ledger is an internal stream that stores the state of a queue, or the leases of consumers.
package operate

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
)

// ClusterCmd is `shardstream cluster`.
type ClusterCmd struct {
	Status    clusterStatusCmd  `cmd:"" aliases:"describe" help:"Check the cluster, and show what is wrong and what to do."`
	Members   clusterMembersCmd `cmd:"" help:"List the nodes with their gossip and metadata states."`
	Drain     drainCmd          `cmd:"" help:"Move a broker's replicas and shard leaders to other brokers."`
	Undrain   undrainCmd        `cmd:"" help:"Cancel a drain."`
	Remove    removeCmd         `cmd:"" help:"Remove a drained broker from the cluster."`
	Rebalance rebalanceCmd      `cmd:"" help:"Spread replicas and shard leaders evenly over the brokers."`
	Recover   recoverCmd        `cmd:"" help:"Recover from lost disks, corrupt records or quorum loss."`
	Salvage   salvageCmd        `cmd:"" help:"Save records that a shard has lost and one broker still has."`

	ResumeDeliveries resumeDeliveriesCmd `cmd:"" help:"Start the mappings and channels of a restored cluster."`

	Maintenance maintenanceCmd `cmd:"" help:"Take one broker out of service for a restart or a repair, and put it back."`
	Upgrade     upgradeCmd     `cmd:"" help:"Show or finish an upgrade that brokers hold with --hold-upgrade."`

	Init    clusterInitCmd    `cmd:"" help:"Generate the certificates and configuration of a cluster, as one bundle per machine."`
	Install clusterInstallCmd `cmd:"" help:"Install a bundle on this machine, and start its broker and gateway."`
}

type clusterMembersCmd struct {
	connect.BrokerFlags
	cli.JSONFlag
}

func (clusterMembersCmd) Help() string {
	return `GOSSIP is a node's state in the gossip protocol, through which nodes find each other. STATE is its state in the metadata.
A node that is alive in gossip and has no STATE has not joined yet: see its log.

Examples:
  shardstream cluster members
  shardstream cluster members --broker 10.0.0.1:7070,10.0.0.2:7070 --json`
}

// memberRow is one node as --json prints it.
type memberRow struct {
	Node        string `json:"node"`
	State       string `json:"state"`  // in the metadata; empty: not registered
	Gossip      string `json:"gossip"` // empty: unknown to gossip
	Zone        string `json:"zone"`
	GRPC        string `json:"grpcAddress"`
	GossipAt    string `json:"gossipAddress"`
	Raft        string `json:"raftAddress"`
	HTTP        string `json:"httpAddress"`
	Role        string `json:"raftRole"` // leader, voter, nonvoter; empty: none
	Incarnation uint64 `json:"incarnation"`
}

func (c *clusterMembersCmd) Run(e *cli.Env) error {
	v, err := c.FetchViewAndStatus(e.Ctx, false)
	if err != nil {
		return err
	}
	rows := memberRows(v)
	return c.Print(e, map[string]any{"cluster": v.Meta.Cluster.GetId(), "members": rows}, func(table io.Writer) {
		fmt.Fprintln(table, "NODE\tSTATE\tGOSSIP\tRAFT\tZONE\tGRPC\tRAFT ADDRESS\tGOSSIP ADDRESS\tHTTP")
		for _, r := range rows {
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", r.Node, cli.Dash(r.State), cli.Dash(r.Gossip), cli.Dash(r.Role),
				cli.Dash(r.Zone), cli.Dash(r.GRPC), cli.Dash(r.Raft), cli.Dash(r.GossipAt), cli.Dash(r.HTTP))
		}
	})
}

// memberRows combines what the metadata, gossip and raft know about each node.
func memberRows(v *health.View) []memberRow {
	rows := make(map[string]*memberRow)
	row := func(node string) *memberRow {
		if rows[node] == nil {
			rows[node] = &memberRow{Node: node}
		}
		return rows[node]
	}
	for _, b := range v.Meta.Brokers {
		r := row(b.NodeId)
		r.State, r.Zone, r.Incarnation = health.BrokerState(b.State), b.Zone, b.Incarnation
		r.GRPC, r.Raft, r.HTTP, r.GossipAt = b.GrpcAddress, b.RaftAddress, b.HttpAddress, b.GossipAddress
	}
	for _, m := range v.Members() {
		r := row(m.NodeId)
		r.Gossip, r.GossipAt = m.State, m.Address
		if r.State == "" {
			r.GRPC, r.Zone = m.GrpcAddress, m.Zone
		}
	}
	raft := v.Raft()
	for _, s := range raft.Servers {
		r := row(s.NodeId)
		r.Role = raft.Role(s.NodeId)
	}
	list := make([]memberRow, 0, len(rows))
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		list = append(list, *rows[name])
	}
	return list
}
