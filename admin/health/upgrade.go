package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/metadata"
)

// oldHold is the age from which the status reminds of a held upgrade.
const oldHold = 7 * 24 * time.Hour

// UpgradeState is the stage of an upgrade.
type UpgradeState string

const (
	UpgradePending  UpgradeState = "pending" // only this program knows a higher level than the cluster's
	UpgradeRolling  UpgradeState = "rolling" // no broker holds the upgrade, so it finishes when all brokers and gateways are upgraded
	UpgradeHeld     UpgradeState = "held"
	UpgradeFinished UpgradeState = "finished"
)

// Upgrade is what `cluster upgrade status --json` prints.
//
// A level is a version of the metadata's stored forms and features. The cluster's level rises once all brokers and connected
// gateways know a higher one, and from then on the previous release can't run the cluster. A broker that runs with --hold-upgrade
// holds the upgrade: it keeps the level from rising, so that a rollback stays possible.
type Upgrade struct {
	State       UpgradeState    `json:"state"`
	Level       uint32          `json:"level"`       // the cluster's metadata level
	TargetLevel uint32          `json:"targetLevel"` // the highest level that a broker knows, or this program if the upgrade is pending
	HeldSinceMs int64           `json:"heldSinceMs,omitempty"`
	Waiting     []string        `json:"waiting"`    // the features that begin with TargetLevel
	Blockers    []string        `json:"blockers"`   // why the upgrade can't be finished now
	RollbackTo  []string        `json:"rollbackTo"` // the earlier releases that can still run the cluster
	Brokers     []UpgradeBroker `json:"brokers"`
	// These do not support TargetLevel. Such a gateway keeps the level from rising by itself.
	OlderGateways []OlderProgram `json:"olderGateways"`
	OlderBackups  []OlderProgram `json:"olderBackups"`
	// RollbackUnknown means that RollbackTo is empty because the metadata may be stale: the upgrade may be finished already.
	RollbackUnknown bool `json:"rollbackUnknown,omitempty"`

	tooOld error // see metadata.CheckMinLevel
}

// UpgradeBroker is one broker's part in an upgrade.
type UpgradeBroker struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	Knows   uint32 `json:"knownLevel"` // 0 if the broker has not answered
	Holds   bool   `json:"holds"`
	level   uint32 // in the metadata
}

// newFeatures lists what metadata.FeatureLevel adds.
var newFeatures = []string{
	"gzip records in channels", "deduplication of resent KPL aggregates in channels",
	"retention periods below a day or above a year", "the restore of one stream",
}

// UpgradeOf compares the cluster's level with those that the brokers' programs know.
func UpgradeOf(v *View) Upgrade {
	u := Upgrade{State: UpgradeFinished, Level: metadata.LevelOf(v.Meta.Brokers), Waiting: []string{}, Blockers: []string{}}
	if u.Level > 0 {
		u.tooOld = metadata.CheckMinLevel(v.Meta.Brokers)
	}
	for _, b := range v.Brokers() {
		row := UpgradeBroker{Node: b.NodeId, level: b.FeatureLevel}
		if s := v.Nodes[b.NodeId].Status; s != nil && s.Incarnation == b.Incarnation {
			row.Version, row.Knows = s.Version, cmp.Or(s.FeatureLevel, b.FeatureLevel)
			row.Holds = row.Knows > b.FeatureLevel && !s.FinishesUpgrade
			if row.Holds {
				u.State, u.HeldSinceMs = UpgradeHeld, min(cmp.Or(u.HeldSinceMs, s.HeldSinceMs), s.HeldSinceMs)
			}
		}
		u.TargetLevel, u.Brokers = max(u.TargetLevel, row.Knows, b.FeatureLevel), append(u.Brokers, row)
	}
	switch {
	case u.State == UpgradeHeld:
	case u.TargetLevel > u.Level:
		u.State = UpgradeRolling
	case u.Level < metadata.FeatureLevel:
		u.State, u.TargetLevel = UpgradePending, metadata.FeatureLevel
	}
	if u.Level < metadata.FeatureLevel && u.TargetLevel >= metadata.FeatureLevel {
		u.Waiting = newFeatures
	}
	u.OlderGateways, u.OlderBackups = v.OlderGateways(u.TargetLevel), olderBackups(v.Meta.Cluster, u.TargetLevel)
	u.RollbackTo = []string{}
	if u.State != UpgradePending && u.Level <= metadata.MinLevel && metadata.MinLevel < u.TargetLevel {
		u.RollbackTo = append(u.RollbackTo, metadata.Releases[metadata.MinLevel])
	}
	if len(u.RollbackTo) > 0 && !v.hasLeaderAndQuorum() {
		u.RollbackTo, u.RollbackUnknown = []string{}, true
	}
	for _, b := range u.Brokers {
		switch {
		case u.State == UpgradeFinished:
		case b.Knows == 0:
			u.Blockers = append(u.Blockers, fmt.Sprintf("broker %s does not respond: start it with the new release, or remove it", b.Node))
		case b.Knows < u.TargetLevel:
			u.Blockers = append(u.Blockers, fmt.Sprintf("broker %s runs an older release: upgrade it", b.Node))
		}
	}
	return u
}

// RemovalEndsHold reports whether the removal of a broker would raise the level of a held cluster.
// That is so unless another broker keeps the level down, by its own hold or because it knows no higher level.
func (u Upgrade) RemovalEndsHold(node string) bool {
	return u.State == UpgradeHeld && !slices.ContainsFunc(u.Brokers, func(b UpgradeBroker) bool {
		return b.Node != node && b.level == u.Level && (b.Holds || b.Knows <= u.Level)
	})
}

// WaitsForGateways reports whether only older gateways keep the upgrade from finishing by itself.
func (u Upgrade) WaitsForGateways() bool {
	return u.State == UpgradeRolling && len(u.Blockers) == 0 && len(u.OlderGateways) > 0
}

// Summary returns the state in one line.
func (u Upgrade) Summary() string {
	if u.RollbackUnknown {
		return fmt.Sprintf("%s at metadata level %d when last seen; whether you can roll back is unknown until a Raft leader and a quorum respond",
			u.State, u.Level)
	}
	if u.tooOld != nil {
		return u.tooOld.Error()
	}
	switch u.State {
	case UpgradeHeld:
		since := time.UnixMilli(u.HeldSinceMs).UTC().Format(time.RFC3339)
		return fmt.Sprintf("held at metadata level %d since %s; you can roll back to the previous release", u.Level, since)
	case UpgradeRolling:
		if u.WaitsForGateways() {
			return fmt.Sprintf("in progress at metadata level %d; it finishes when the older gateways are upgraded or stopped", u.Level)
		}
		return "in progress, and no running broker holds it; you can't roll back once the other brokers are upgraded or removed"
	case UpgradePending:
		return fmt.Sprintf("no running broker has this command's release; the cluster has metadata level %d", u.Level)
	}
	return fmt.Sprintf("none in progress; the cluster has metadata level %d", u.Level)
}

// hold reports a level that is too low for this release, and a held upgrade that is old or that only some of the upgraded brokers hold.
// The findings are only notes, because the rolling restart of a rollback waits for a healthy cluster.
func (x *examiner) hold() {
	u := UpgradeOf(x.v)
	if u.tooOld != nil {
		x.find(Note, "see 'shardstream cluster upgrade status'", "%v", u.tooOld)
	}
	if u.State != UpgradeHeld {
		return
	}
	if age := time.Since(time.UnixMilli(u.HeldSinceMs)); age >= oldHold {
		x.find(Note, "if the new release works for you: shardstream cluster upgrade finish",
			"the upgrade has been held for %d days, so its new features and repairs are off", age/(24*time.Hour))
	}
	var others []string
	for _, b := range u.Brokers {
		if b.Knows == u.TargetLevel && !b.Holds {
			others = append(others, b.Node)
		}
	}
	if len(others) > 0 {
		x.find(Note, "start all upgraded brokers with --hold-upgrade; you can't roll back after removing the brokers that hold the upgrade",
			"the upgrade is held, but not by %s", strings.Join(others, ", "))
	}
}
