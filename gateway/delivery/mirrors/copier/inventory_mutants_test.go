package copier

import (
	"testing"

	"shardstream/test/harness/mutants"
)

// The rule of each mutant is the test that must report it.
var inventoryMutants = []mutants.Mutant{
	{Name: "child-ignores-parent", Rule: "TestStandbyFollowsThroughAReshard", Edits: []mutants.Edit{{dir + "follow.go", "offset > 0 && !waits", "offset > 0"}}},
	{Name: "unknown-position-resets", Rule: "TestStandbyFollowsThroughAReshard", Edits: []mutants.Edit{{dir + "follow.go", "min(offset, s.Starts[sh.Number])", "0"}}},
	{Name: "unchanged-position-proposed", Rule: "TestStandbyFollowsItsCounterpart", Edits: []mutants.Edit{{dir + "follow.go", "!maps.Equal(offsets, s.Starts)", "true"}}},
	{Name: "recovered-source-trusted", Rule: "TestStandbyKeepsItsPosition", Edits: []mutants.Edit{{dir + "follow.go", "copiedMs <= fetchedMs-*age", "false"}}},
	{Name: "late-position-proposed", Rule: "TestStaleCopier", Edits: []mutants.Edit{{dir + "follow.go", "-beganMs > maxPositionAge.Milliseconds()", " < 0"}}},
	{Name: "followed-ignores-copy", Rule: "TestFollowedTime", Edits: []mutants.Edit{{dir + "follow.go", "min(beganMs, copiedMs)", "beganMs"}}},
	{Name: "refused-call-repeated", Rule: "TestSourceWithoutInventory", Edits: []mutants.Edit{{dir + "inventory.go", "time.Now().Before(c.retryAt)", "false"}}},
	{Name: "ambiguous-table-ignored", Rule: "TestMissingResourcesOfAMirror", Edits: []mutants.Edit{{dir + "missing_resources.go", "{ return !hasTable(view, table) }", "{ return false }"}}},
	{Name: "any-role-covers", Rule: "TestCoverageOfARole", Edits: []mutants.Edit{{dir + "coverage.go", "v.Mirror.RoleArn == role && ", ""}}},
}

func TestInventoryMutants(t *testing.T) {
	for _, m := range inventoryMutants {
		m.Catch(t, false, `--- FAIL: `+m.Rule+`\w*`, "-run=^"+m.Rule, ".")
	}
}
