package mirrorcheck

import (
	"slices"
	"strings"

	"shardstream/admin/mirrorcheck/definition"
	pb "shardstream/proto/shardstream/v1"
)

// RiskChanges is the effect of a setting that differs between a mirror and its source.
const RiskChanges RiskEffect = "changes"

// MirrorDifference names settings in which a mirror, or one of its consumers, differs from the source.
type MirrorDifference struct {
	Kind     string   `json:"kind"`
	Name     string   `json:"name,omitempty"` // empty for the stream, and if the caller may not see it
	Settings []string `json:"settings"`
	// Critical means that a failover would change how records are kept or processed, or who can read them.
	Critical bool   `json:"critical,omitempty"`
	Fix      string `json:"fix,omitempty"` // empty if the difference may be deliberate
}

// Title returns the settings and their owner.
func (d MirrorDifference) Title() string {
	return "the " + strings.Join(d.Settings, ", ") + " of " + definition.Resource{Kind: d.Kind, Name: d.Name}.Title()
}

// hasPolicyRanges reports whether the policies name different networks. Only the operator knows whether they should.
func (d MirrorDifference) hasPolicyRanges() bool {
	return slices.Contains(d.Settings, definition.PolicyRanges)
}

// copySettingsCommand returns the command that copies the source's settings and consumers.
func (m *Mirror) copySettingsCommand() string {
	return CreateMirrorCommand(m.Stream, m.Role) + " --with-settings"
}

// addSettings adds the last comparison of settings. LacksUnknown says if that comparison is old, or if there was none.
func (m *Mirror) addSettings(inventory *pb.MirrorInventory) {
	settings := inventory.GetSettings()
	for _, d := range settings.GetDifferences() {
		difference := MirrorDifference{Kind: d.Kind, Name: d.Name, Settings: d.Settings, Critical: d.Critical}
		if d.Copyable && !difference.hasPolicyRanges() {
			difference.Fix = m.copySettingsCommand()
		} else if d.Critical {
			difference.Fix = m.copySettingsCommand() + " --dry-run" // it explains the manual steps
		}
		m.Differences = append(m.Differences, difference)
	}
	m.TagsUnknown = settings.GetTagsHidden()
	switch {
	case inventory.GetAtMs() == 0:
	case settings == nil:
		m.SettingsUnknown = "the source does not report them: compare them by hand"
	case settings.SourceIsNewer:
		m.SettingsUnknown = "the source runs a newer release, which has more settings: upgrade this cluster"
	case settings.PolicyHidden:
		m.SettingsUnknown = "the role's key needs the permission GetResourcePolicy for the stream and its consumers"
	}
}

// settingsRisks returns the risks of differing settings, and of lease tables that belong to no known stream.
func (m *Mirror) settingsRisks() (risks []Risk) {
	for _, d := range m.Differences {
		risks = append(risks, Risk{Effect: RiskChanges, What: d.Title(), Routine: !d.Critical, Unverified: d.hasPolicyRanges()})
	}
	if m.SettingsUnknown != "" {
		risks = append(risks, Risk{Effect: RiskUnknown, What: "the source's settings: " + m.SettingsUnknown, Routine: true, Unverified: m.CoversRole})
	}
	if m.TagsUnknown {
		risks = append(risks, Risk{Effect: RiskUnknown, What: "the source's tags, which the role's key may not list", Routine: true})
	}
	if len(m.UnassignedTables) > 0 {
		what := "the source's tables that have no checkpoint of any stream: " + strings.Join(m.UnassignedTables, ", ")
		risks = append(risks, Risk{Effect: RiskLoses, What: what, Routine: true})
	}
	return risks
}
