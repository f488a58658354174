package compat

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/proctest"
)

// fillAndKill lets the site's release use all its features, and kills it before Raft has compacted its log.
// It returns the work, and what the release has shown of it.
func fillAndKill(t *testing.T, s *installation) (*work, m) {
	s.start(t, s.program())
	w := begin(t, s)
	w.fill(t, s)
	s.awaitArchived(t)
	before := w.view(t, s)
	s.stop(t, syscall.SIGKILL)
	if found, _ := filepath.Glob(s.Path("*", "raft", "snapshots", "*.snap")); len(found) > 0 {
		t.Fatalf("Raft has written snapshots: %v", found)
	}
	return w, before
}

// startCold starts the program under test on a killed cluster while one broker is missing, and kills that
// first start too. The missing broker returns after the level has risen.
func startCold(t *testing.T, s *installation, isPrevious bool) {
	release := s.program()
	w, before := fillAndKill(t, s)
	s.Program = string(today)
	present, missing, gateway := s.Brokers[:2], s.Brokers[2], s.Nodes()[3]
	for _, progress := range []string{".", "raised the metadata level|broker is up"} {
		killAt(t, progress, present)
	}
	cluster.Serve(t, append(slices.Clone(present), gateway)...)
	for _, stream := range w.streams() {
		sameData(t, "without a broker, stream "+stream, dataOf(t, s.records(t, stream)), w.written[stream])
	}

	if !isPrevious {
		missing.Program = string(release)
		missing.Start(t)
		awaitLog(t, "older release|newer release|cannot be applied", missing)
		missing.End() // the oldest release can hang while it stops
		missing.Program = ""
		cluster.Serve(t, missing) // the oldest gateway logs only its first failure, which must not be a refused connection

		gateway.Kill(t)
		gateway.Program = string(release)
		gateway.Start(t)
		awaitLog(t, "too old for the brokers", gateway)
		gateway.Kill(t)
		gateway.Program = ""
	}

	cluster.Serve(t, s.Nodes()...)
	s.awaitHealthy(t)
	s.awaitField(t, "state", "finished", "cluster", "upgrade", "status")
	w.shows(t, s, before, false)
	w.goOn(t, s)
}

// startWithStoredHold starts the program under test on a killed cluster that has held its level since its first start.
func startWithStoredHold(t *testing.T, s *installation) {
	const hold = "SHARDSTREAM_HOLD_UPGRADE=true"
	s.setenv(hold)
	w, before := fillAndKill(t, s)

	s.Program = string(today)
	for _, n := range s.Brokers {
		files := datadir.Checksums(t, n.Dir)
		n.Start(t)
		if status := n.Wait(t); status != 1 || !strings.Contains(n.LastLines(1), "without --hold-upgrade") {
			t.Errorf("broker %s has ended with status %d:\n%s", n.Name, status, n.LastLines(5))
		}
		if !maps.Equal(datadir.Checksums(t, n.Dir), files) {
			t.Errorf("broker %s has changed its data directory", n.Name)
		}
	}

	for _, n := range s.Nodes() {
		n.Env = slices.DeleteFunc(n.Env, func(variable string) bool { return variable == hold })
	}
	s.start(t, today)
	s.awaitField(t, "state", "finished", "cluster", "upgrade", "status")
	w.shows(t, s, before, false)
	w.goOn(t, s)
}

// killAt starts brokers, and kills all as soon as one logs a line that matches a pattern.
func killAt(t *testing.T, pattern string, brokers []*cluster.Node) {
	t.Helper()
	earlier := make(map[*cluster.Node]int)
	for _, n := range brokers {
		earlier[n] = len(n.Output())
		n.Start(t)
	}
	hasLogged := func(n *cluster.Node) bool { return regexp.MustCompile(pattern).MatchString(n.Output()[earlier[n]:]) }
	proctest.Eventually(t, func() error {
		if !slices.ContainsFunc(brokers, hasLogged) {
			return fmt.Errorf("no broker has logged %q", pattern)
		}
		return nil
	})
	for _, n := range brokers {
		n.Kill(t)
	}
}

// awaitLog waits until the last lines of a server's log match a pattern.
func awaitLog(t *testing.T, pattern string, n *cluster.Node) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if last := n.LastLines(5); !regexp.MustCompile(pattern).MatchString(last) {
			return fmt.Errorf("the log of %s lacks %q:\n%s", n.Name, pattern, last)
		}
		return nil
	})
}
