package compat

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// A permission lets the program differ from the previous release, provided that the changelog has the upgrade step.
type permission struct {
	difference string // a regular expression for the whole text of the differences
	step       string // words from the upgrade step; $1 stands for the expression's first group
}

// permittedNames has the permissions for the differences from the previous release's list, by the part of TestListOfPreviousRelease.
var permittedNames = map[string][]permission{
	"command line": {
		{`flag shardstream tail --limit .*`, "Replace `tail --limit` with `tail --batch`"},
	},
	"files": {
		{`alert (Shardstream(?:Channel|Mapping|Queue)\w+|ShardstreamMirrorTableOld) is gone.*`, "`$1`"},
		{`struct columns.icebergField has lost json=doc.*`, ""}, // it is kept with all other fields that a schema update does not read
	},
	"servers": {
		{`route gateway api GET mirrors/gateways is gone`, "The route `GET mirrors/gateways`"},
		{`route gateway api GET mirrors has lost member=keepsShards`, "the field `keepsShards`"},
	},
}

// permittedBehaviour has the permissions for the kinds of input whose results differ, by scenario.
var permittedBehaviour = map[string][]permission{
	"credentials": {
		{`\w+ GET overview differs`, ""}, // a new route, which lists only the streams that the key may describe
	},
}

// A difference is something that the program does not offer or do as the previous release did.
type difference struct {
	text    string
	details string // only for the reader of a failure
}

// checkDifferences fails the test for each difference that lacks a permission or an upgrade step, and for each unused permission.
func checkDifferences(t *testing.T, differences []difference, permissions []permission) {
	t.Helper()
	changelog, err := os.ReadFile(repository + "/CHANGELOG.md")
	must(t, err)
	for _, problem := range judge(differences, permissions, upgradeSteps(string(changelog))) {
		t.Error(problem)
	}
}

func judge(differences []difference, permissions []permission, steps string) (problems []string) {
	used := make(map[permission]bool)
	for _, d := range differences {
		p, step, isPermitted := permissionFor(d, permissions)
		used[p] = true
		switch {
		case !isPermitted:
			problems = append(problems, d.text+d.details)
		case !strings.Contains(steps, step):
			problems = append(problems, d.text+", but the upgrade steps in CHANGELOG.md lack: "+step)
		}
	}
	for _, p := range permissions {
		if !used[p] {
			problems = append(problems, "nothing needs this permission, so remove it: "+p.difference)
		}
	}
	return problems
}

// permissionFor returns the first permission that matches a difference, and the words that its upgrade step must have.
func permissionFor(d difference, permissions []permission) (permission, string, bool) {
	for _, p := range permissions {
		if pattern := regexp.MustCompile("^(?:" + p.difference + ")$"); pattern.MatchString(d.text) {
			return p, pattern.ReplaceAllString(d.text, p.step), true
		}
	}
	return permission{}, "", false
}

// upgradeSteps returns the upgrade steps of the changelog's newest release, as one line.
func upgradeSteps(changelog string) string {
	_, newest, _ := strings.Cut(changelog, "\n## ")
	newest, _, _ = strings.Cut(newest, "\n## ")
	_, steps, _ := strings.Cut(newest, "\n### Upgrade steps\n")
	steps, _, _ = strings.Cut(steps, "\n### ")
	return strings.Join(strings.Fields(steps), " ")
}

func TestDifferenceNeedsItsUpgradeStep(t *testing.T) {
	const changelog = "# Changelog\n\n## 3.0.0\n\n### Upgrade steps\n\n- Remove\n  `--a`.\n\n### New\n\nRemove `--b`.\n" +
		"\n## 2.0.0\n\n### Upgrade steps\n\n- Remove `--c`.\n"
	permissions := []permission{{`flag (--[abc]) is gone`, "Remove `$1`"}}
	for flag, wantProblems := range map[string]int{"--a": 0, "--b": 1, "--c": 1, "--d": 2} { // --d also leaves the permission unused
		problems := judge([]difference{{text: "flag " + flag + " is gone"}}, permissions, upgradeSteps(changelog))
		if len(problems) != wantProblems {
			t.Errorf("%s: want %d problems, and got %q", flag, wantProblems, problems)
		}
	}
}
