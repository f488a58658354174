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

// gatewayFailures lists, by level, what fails at a gateway that does not support that level.
var gatewayFailures = map[uint32]string{
	metadata.FeatureMirrors:     "it can't read mirrors or records that are both compressed and encrypted, and misreads newer filters of mappings",
	metadata.FeatureFailover:    "it can't serve promoted streams, runs no former standby consumers, and ignores mirror update",
	metadata.FeatureMirrorTrims: "it can return trimmed records of a mirror or a promoted stream, and does not report those trims to other sites",

	metadata.FeatureCarriedPositions: "it can't decrypt a stream that was undeleted under another name, and keeps no positions in a failback",
	metadata.FeatureChannelUpdates:   "it can't deliver a channel after a schema update or during a redelivery",
}

// releaseAt names the release with a feature level.
func releaseAt(level uint32) string {
	for _, r := range metadata.Releases {
		if r.Level == level {
			return r.Version
		}
	}
	return "unknown"
}

// OlderGateways returns the connected gateways that do not support a level, sorted by name.
func (v *View) OlderGateways(level uint32) []OlderProgram {
	older := []OlderProgram{}
	add := func(names []string, release string, has uint32) {
		if has >= level {
			return
		}
		failures := []string{}
		for next := has + 1; next <= level; next++ {
			if failure := gatewayFailures[next]; failure != "" {
				failures = append(failures, failure)
			}
		}
		for _, name := range names {
			older = append(older, OlderProgram{name, release, has, failures})
		}
	}
	addresses := map[uint32][]string{metadata.FeatureFailover: nil} // by level
	hasOlderBroker := false
	for _, n := range v.Nodes {
		for _, w := range n.Status.GetGatewayWatches() {
			addresses[w.FeatureLevel] = append(addresses[w.FeatureLevel], w.Address)
		}
		if n.Status.GetFeatureLevel() == metadata.FeatureFailover { // it lists gateways of 1.2.0 only by their reports
			add(n.Status.OlderGateways, "1.1.0 or earlier", metadata.FeatureMirrors)
			hasOlderBroker = true
		}
	}
	for has, names := range addresses {
		// A report outlasts its gateway by some seconds, so the watches decide if all are known.
		reported := v.gatewayNames(releaseAt(has))
		if len(reported) == len(names) || hasOlderBroker && len(reported) > len(names) {
			names = reported
		}
		add(names, releaseAt(has), has)
	}
	slices.SortFunc(older, func(x, y OlderProgram) int { return cmp.Compare(x.Name, y.Name) })
	return older
}

// gatewayNames returns the names of a release's gateways. Releases before 1.2.0 report none.
func (v *View) gatewayNames(release string) (names []string) {
	for _, g := range v.Gateways() {
		if strings.HasPrefix(g.Version, release) {
			names = append(names, g.Name)
		}
	}
	return names
}

// olderBackups returns the backup jobs whose last run has not shown that they support a level. Below
// metadata.FeatureBackupLevels, no run can show that.
func olderBackups(c *pb.ClusterInfo, level uint32) []OlderProgram {
	older := []OlderProgram{}
	for _, n := range c.GetBackups() {
		has := n.Outcome.GetFeatureLevel()
		if n.Outcome == nil || has >= level {
			continue
		}
		failures := []string{"that release can't restore the new backups"}
		if has < metadata.FeatureFailover {
			failures = []string{"check that job, because a release before 1.2.0 can't back up promoted streams, and drops newer settings in a restore"}
		}
		older = append(older, OlderProgram{text.Printable([]byte(n.Location)), releaseAt(has), has, failures})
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

// olderGateways reports the gateways that keep the level from rising, or that have joined after its rise.
func (x *examiner) olderGateways() {
	const advice = "upgrade them; 'shardstream cluster upgrade status' shows what fails there"
	names := func(level uint32) string {
		var all []string
		for _, g := range x.v.OlderGateways(level) {
			all = append(all, g.Name)
		}
		return strings.Join(all, ", ")
	}
	if failing := names(metadata.FeatureFailover); failing != "" {
		for s := range x.v.Meta.StreamsAfter("") {
			if slices.ContainsFunc(s.Shards, func(sh *pb.Shard) bool { return sh.Promoted && metadata.IsListed(sh) }) {
				x.find(Warning, advice, "gateways of an older release fail for the promoted stream %s; they connect from %s", s.Name, failing)
				return
			}
		}
	}
	u := UpgradeOf(x.v)
	if late := names(u.Level); late != "" {
		x.find(Note, advice, "these gateways run a release that lacks features of the cluster: %s", late)
	} else if u.WaitsForGateways() {
		x.find(Note, advice, "the upgrade waits for these gateways of an older release: %s", names(u.TargetLevel))
	}
}
