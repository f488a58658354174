package health

import (
	"cmp"
	"slices"

	"shardstream/internal/mtls"
	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

// Gateway is a gateway that has called a broker in the last seconds.
type Gateway struct {
	Name    string   `json:"name"`
	Version string   `json:"version"`
	Detours []Detour `json:"cannotReach"`
}

// Detour is a running broker that a gateway does not call directly.
type Detour struct {
	Node  string `json:"node"`
	Relay string `json:"relay,omitempty"` // empty if no other broker can relay
	Slow  bool   `json:"slow,omitempty"`  // the direct path works, but is far slower
}

func (d Detour) String() string {
	switch {
	case d.Relay == "":
		return "can't reach broker " + d.Node
	case d.Slow:
		return "has a slow path to broker " + d.Node + ", and relays through " + d.Relay
	}
	return "can't reach broker " + d.Node + " directly, and relays through " + d.Relay
}

// gatewayReports returns the newest report of each gateway, by its ID.
func (v *View) gatewayReports() map[string]*pb.GatewayReport {
	newest := make(map[string]*pb.GatewayReport)
	for _, n := range v.Nodes {
		for _, r := range n.Status.GetGateways() {
			if r.Number > newest[r.Id].GetNumber() {
				newest[r.Id] = r
			}
		}
	}
	return newest
}

// Gateways returns the newest report of each gateway, sorted by name.
func (v *View) Gateways() []Gateway {
	all := []Gateway{}
	for _, r := range sorted(v.gatewayReports()) {
		g := Gateway{Name: text.Printable([]byte(r.Name)), Version: text.Printable([]byte(r.Version)), Detours: []Detour{}}
		for _, d := range r.Detours {
			isLive := func(b *pb.Broker) bool { return b.NodeId == d.NodeId && b.State == pb.BrokerState_BROKER_STATE_LIVE }
			if v.Nodes[d.NodeId].Responds() || slices.ContainsFunc(v.Meta.Brokers, isLive) { // otherwise the broker is the problem
				g.Detours = append(g.Detours, Detour{d.NodeId, text.Printable([]byte(d.Via)), d.Slow})
			}
		}
		slices.SortFunc(g.Detours, func(x, y Detour) int { return cmp.Compare(x.Node, y.Node) })
		all = append(all, g)
	}
	slices.SortStableFunc(all, func(x, y Gateway) int { return cmp.Compare(x.Name, y.Name) })
	return all
}

// RemovedGatewayAdvice says what to do about the gateway of a machine whose broker was removed.
const RemovedGatewayAdvice = "run 'systemctl disable --now shardstream-gateway' on that machine, unless you still install its bundles; " +
	"otherwise it accepts access keys that you revoke later"

// HasGateway reports whether the gateway that 'cluster init' has paired with a broker is connected.
func (v *View) HasGateway(nodeID string) bool {
	holder := mtls.MachineHolder(mtls.Gateway, nodeID)
	isPaired := func(r *pb.GatewayReport) bool { return r.CertificateName == holder }
	for _, n := range v.Nodes { // the newest report may come from a broker that does not add the name
		if slices.ContainsFunc(n.Status.GetGateways(), isPaired) {
			return true
		}
	}
	return false
}

// removedGateways is only a note, because the machine may stay as a gateway. gatewayFiles warns once its access keys differ.
func (x *examiner) removedGateways() {
	for _, b := range x.v.Meta.Brokers {
		if b.State == pb.BrokerState_BROKER_STATE_GONE && x.v.HasGateway(b.NodeId) {
			x.find(Note, RemovedGatewayAdvice, "broker %s was removed, but the gateway on its machine still serves clients", b.NodeId)
		}
	}
}

func (x *examiner) gateways() {
	x.olderGateways()
	x.removedGateways()
	x.rejections()
	x.gatewayFiles()
	const check = "check the network, its MTU and the firewall between the two"
	for _, g := range x.v.Gateways() {
		for _, d := range g.Detours {
			if !x.answers[d.Node] && (d.Relay == "" || !x.v.hasLeaderAndQuorum()) {
				continue // nothing shows that the broker runs, and it has its own finding
			}
			if d.Relay == "" {
				x.find(Warning, check+"; until then, this gateway fails for the shards that the broker leads", "gateway %s %s", g.Name, d)
			} else {
				x.find(Note, check+"; requests succeed meanwhile", "gateway %s %s", g.Name, d)
			}
		}
	}
}

// missingGateways reports a cluster that no client can use. All live brokers must respond, because a gateway may report to only one.
func (x *examiner) missingGateways() {
	for _, b := range x.v.Meta.Brokers {
		s := x.v.Nodes[b.NodeId].Status
		isUnknown := b.State == pb.BrokerState_BROKER_STATE_LIVE && s == nil
		isDev := b.RaftAddress == "" // its own gateway does not use the network
		if isDev || isUnknown || len(s.GetGateways())+len(s.GetGatewayWatches()) > 0 {
			return
		}
	}
	x.find(Note, "start a gateway, or look in its log for why it has stopped or can't reach the brokers",
		"no gateway is connected, so clients can't put or read records")
}
