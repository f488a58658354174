//go:build linux

package rehearsal

import (
	"fmt"
	"sync"
	"time"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// The bandwidths, in bytes per second.
const (
	serverLink = 20_000_000
	batchLink  = 6_000_000
	siteLink   = 1_000_000
	slowLink   = 500_000
)

// machines is the state of the hardware. Incidents overlap, so each changes only its own field.
type machines struct {
	mu        sync.Mutex
	inService []*cluster.Node
	darkZone  string        // has no power
	slow      *cluster.Node // has a bad link
	storeCut  bool

	peaks map[string]int // the highest resident memory, by node
}

func (m *machines) isDark(n *cluster.Node) bool { return n.Zone != "" && n.Zone == m.darkZone }

// change edits the state, and makes links and processes match it. The links go first, so that a process that loses
// power can't close its connections.
func (s *deployment) change(edit func(*machines)) error {
	m := &s.machines
	m.mu.Lock()
	defer m.mu.Unlock()
	s.checkProcesses()
	edit(m)
	s.shapeLinks()
	for _, n := range m.inService {
		if m.isDark(n) {
			n.End()
		} else if !n.Running() {
			if err := n.Launch(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *deployment) shapeLinks() {
	m := &s.machines
	isCut := func(n *cluster.Node) bool { return m.isDark(n) || n == s.store && m.storeCut }
	for a, from := range s.links.Hosts {
		s.links.Both(from, s.links.Clients, network.Rule{Cut: isCut(a)})
		for b, to := range s.links.Hosts {
			rule := network.Rule{Cut: isCut(a) || isCut(b)}
			switch {
			case a == m.slow, b == m.slow, a == s.mirror, b == s.mirror:
				rule.Delay = 30 * time.Millisecond
			case a.Zone != "" && b.Zone != "" && a.Zone != b.Zone:
				rule.Delay = 500 * time.Microsecond
			}
			s.links.Set(from, to, rule)
		}
		switch a {
		case m.slow:
			s.links.Narrow(from, slowLink)
		case s.mirror:
			s.links.Narrow(from, siteLink)
		default:
			s.links.Narrow(from, serverLink)
		}
	}
	s.links.Narrow(s.batchHost, batchLink)
}

// running returns the current process of each server that has power.
func (s *deployment) running() map[*cluster.Node]*proctest.Process {
	s.machines.mu.Lock()
	defer s.machines.mu.Unlock()
	all := make(map[*cluster.Node]*proctest.Process)
	for _, n := range s.machines.inService {
		if !s.machines.isDark(n) {
			all[n] = n.Process
		}
	}
	return all
}

// checkProcesses fails the test if a server has ended by itself, and records the peaks of memory. The caller holds the lock.
func (s *deployment) checkProcesses() {
	m := &s.machines
	for _, n := range m.inService {
		if m.isDark(n) {
			continue
		}
		peak, err := proctest.PeakMemory(n.Cmd.Process.Pid)
		if err != nil {
			s.t.Errorf("%v: %v", err, n.Err())
		}
		m.peaks[n.Name] = max(m.peaks[n.Name], peak)
	}
}

func (s *deployment) checkMemory() {
	m := &s.machines
	m.mu.Lock()
	defer m.mu.Unlock()
	s.checkProcesses()
	var peaks []string
	for _, n := range m.inService {
		peaks = append(peaks, fmt.Sprint(n.Name, ":", m.peaks[n.Name]>>20))
		if m.peaks[n.Name] > memoryLimit {
			s.t.Errorf("%s has exceeded its memory limit", n.Name)
		}
	}
	s.t.Logf("peak resident memory in MiB, of %d: %v", memoryLimit>>20, peaks)
}
