package controller

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Each broker reports its disk's capacity and the sizes of its replicas. The metadata stores none of that, so a new
// controller waits for the reports before it begins a copy.

const (
	// reportPatience is how long copies wait for a broker's first report of its disk.
	reportPatience = 10 * time.Second
	// replanUsage is the change of a disk's usage that starts a full plan.
	replanUsage = 0.005
	// capacityReports is how many reports of a disk's capacity the controller compares.
	capacityReports = 8
)

// diskReport is a broker's last report. It never changes.
type diskReport struct {
	*pb.DiskReport
	capacities   []int64 // of the last reports
	plannedUsage float64 // when the disk last started a plan
}

func (r diskReport) disk() placement.Disk {
	return placement.Disk{Capacity: r.GetCapacity(), Used: r.GetUsed()}
}

// steadyCapacity returns the highest capacity of the last reports. The reported capacity dips from the drop of a replica
// until its files are deleted, and such a dip must not change the brokers' weights.
func (r diskReport) steadyCapacity() int64 { return slices.Max(r.capacities) }

// diskTable holds what the controller knows about the brokers' disks. The maps are by node.
type diskTable struct {
	reports map[string]diskReport
	since   time.Time // when this controller began
}

func newDiskTable(now time.Time) diskTable {
	return diskTable{reports: make(map[string]diskReport), since: now}
}

// add stores a report, and reports whether it calls for a full plan.
func (t *diskTable) add(report *pb.DiskReport) (changed bool) {
	old := t.reports[report.NodeId]
	if old.GetIncarnation() != report.Incarnation {
		old, changed = diskReport{}, true
	}
	r := diskReport{DiskReport: report, plannedUsage: old.plannedUsage}
	r.capacities = append([]int64{report.Capacity}, old.capacities[:min(len(old.capacities), capacityReports-1)]...)
	if usage := r.disk().Usage(); changed || math.Abs(usage-r.plannedUsage) >= replanUsage {
		r.plannedUsage, changed = usage, true
	}
	t.reports[report.NodeId] = r
	return changed
}

// current returns the reports of the brokers' present processes, and whether one is still expected.
func (t *diskTable) current(now time.Time, state *metadata.State, nowMs int64) (_ map[string]diskReport, expected bool) {
	maps.DeleteFunc(t.reports, func(node string, r diskReport) bool {
		b := state.Broker(node)
		return b.GetState() == pb.BrokerState_BROKER_STATE_GONE || b.GetIncarnation() > r.Incarnation
	})
	for _, b := range state.Brokers() {
		runs := b.State == pb.BrokerState_BROKER_STATE_LIVE || b.State == pb.BrokerState_BROKER_STATE_DRAINING
		if runs && t.reports[b.NodeId].DiskReport == nil {
			expected = expected || min(now.Sub(t.since), unchanged(state, b, nowMs)) < reportPatience
		}
	}
	return maps.Clone(t.reports), expected
}

// ReportDisk receives the sizes of a node's disk and replicas. The response names the nodes that want the archive to make room.
func (s *Service) ReportDisk(_ context.Context, report *pb.DiskReport) (*pb.DiskReportAnswer, error) {
	c, err := s.forReport("broker.ReportDisk", report)
	if err != nil {
		return nil, err
	}
	state, response := c.control.Meta.State(), &pb.DiskReportAnswer{EvictBeforeMs: make(map[string]int64)}
	for _, shortage := range s.space().Shortages() {
		if string(shortage.Node) == report.NodeId {
			response.MissingBytes = shortage.Missing
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disks.add(report) {
		c.healthChanged = true
		c.wake()
	}
	for node, r := range c.disks.reports {
		if r.EvictBeforeMs != 0 && state.Broker(node).GetState() != pb.BrokerState_BROKER_STATE_FENCED {
			response.EvictBeforeMs[node] = r.EvictBeforeMs
		}
	}
	return response, nil
}

// A report is a message in which a broker describes itself.
type report interface {
	GetClusterId() string
	GetNodeId() string
	GetIncarnation() uint64
}

// forReport returns this node's controller, if a report comes from a registered process of this cluster.
func (s *Service) forReport(op string, r report) (*controller, error) {
	if err := s.sameCluster(op, r.GetClusterId()); err != nil {
		return nil, err
	}
	c, err := s.leading(op)
	if err == nil && c.control.Meta.State().Broker(r.GetNodeId()).GetIncarnation() != r.GetIncarnation() {
		err = stream.Errorf(stream.Stale, op, "node %s is not registered in incarnation %d", r.GetNodeId(), r.GetIncarnation())
	}
	return c, err
}
