package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// An OlderProgram is a gateway or a backup job that does not support the level of an upgrade.
type OlderProgram struct {
	Name     string   `json:"name"` // a gateway's name or address, or a backup's location
	Release  string   `json:"release"`
	Level    uint32   `json:"level"`    // 0 if unknown
	Failures []string `json:"failures"` // what fails there at the higher level
}

// What fails at the programs of the previous release once the upgrade is finished.
const (
	gatewayFailure = "it would stop serving, because brokers refuse it"
	backupFailure  = "that release can lose settings in a backup, and can't restore it"
)

func olderProgram(name string, level uint32, failure string) OlderProgram {
	return OlderProgram{name, cmp.Or(metadata.Releases[level], "unknown"), level, []string{failure}}
}

// OlderGateways returns the connected gateways that do not support a level, sorted by name.
func (v *View) OlderGateways(level uint32) []OlderProgram {
	addresses := make(map[uint32][]string) // by level
	for _, n := range v.Nodes {
		for _, w := range n.Status.GetGatewayWatches() {
			if w.FeatureLevel < level {
				addresses[w.FeatureLevel] = append(addresses[w.FeatureLevel], w.Address)
			}
		}
	}
	older := []OlderProgram{}
	for has, names := range addresses {
		// A metadata watch ends with its gateway, but has only an address. A report has the gateway's name, but outlasts the
		// gateway by some seconds. So the names replace the addresses only if there are equally many of both.
		if reported := v.gatewayNames(metadata.Releases[has]); len(reported) == len(names) {
			names = reported
		}
		for _, name := range names {
			older = append(older, olderProgram(name, has, gatewayFailure))
		}
	}
	slices.SortFunc(older, func(x, y OlderProgram) int { return cmp.Compare(x.Name, y.Name) })
	return older
}

// gatewayNames returns the names of a release's gateways.
func (v *View) gatewayNames(release string) (names []string) {
	for _, g := range v.Gateways() {
		if release != "" && strings.HasPrefix(g.Version, release) {
			names = append(names, g.Name)
		}
	}
	return names
}

// olderBackups returns the backup jobs whose last run has not shown that they support a level.
func olderBackups(c *pb.ClusterInfo, level uint32) []OlderProgram {
	older := []OlderProgram{}
	for _, n := range c.GetBackups() {
		if has := n.Outcome.GetFeatureLevel(); n.Outcome != nil && has < level {
			older = append(older, olderProgram(text.Printable([]byte(n.Location)), has, backupFailure))
		}
	}
	return older
}

// OlderPrograms describes each older gateway and backup job in one line.
func (u Upgrade) OlderPrograms() (lines []string) {
	for _, g := range u.OlderGateways {
		lines = append(lines, "gateway "+g.String())
	}
	for _, b := range u.OlderBackups {
		lines = append(lines, "the last backup to "+b.String())
	}
	return lines
}

func (p OlderProgram) String() string {
	return fmt.Sprintf("%s (release %s): %s", p.Name, p.Release, strings.Join(p.Failures, "; "))
}

// olderGateways reports the gateways that keep the level from rising, or that were disconnected while it rose.
func (x *examiner) olderGateways() {
	u := UpgradeOf(x.v)
	if late := x.v.gatewayNames(metadata.Releases[metadata.MinLevel]); u.Level > metadata.MinLevel && len(late) > 0 {
		x.find(Warning, "upgrade or stop them, because clients can't read through them",
			"brokers refuse these gateways of an older release: %s", strings.Join(late, ", "))
	}
	if !u.WaitsForGateways() {
		return
	}
	var names []string
	for _, g := range u.OlderGateways {
		names = append(names, g.Name)
	}
	x.find(Note, "upgrade them", "the upgrade waits for these gateways of an older release: %s", strings.Join(names, ", "))
}
