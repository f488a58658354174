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
		{`flag shardstream (?:archive give-up|cluster recover) --accept-loss has lost type=integer`, "`--accept-loss RECORDS`"},
		{`flag shardstream (?:broker|dev|gateway) --failed-batch-status is gone`, "`--failed-batch-status`, `SHARDSTREAM_FAILED_BATCH_STATUS`"},
		{`flag shardstream cluster install --allow-key-loss is gone`, "replace `--allow-key-loss` with `--accept-loss keys`"},
		{`flag shardstream cluster recover --force-majority is gone`, "`--force-majority`"},
		{`flag shardstream (?:backup|restore) (--backup-endpoint|--backup-virtual-hosts) is gone`, "`$1` with"},
		{`flag shardstream tail --until-caught-up is gone`, "`--until-caught-up` with `--no-follow`"},
		{`flag shardstream mirror promote --new-shards is gone`, "Remove `--new-shards`"},
		{`flag shardstream mirror create --discard is gone`, "Replace `--discard COUNT`"},
		{`flag shardstream mirror create --skip-older is gone`, "instead of `--skip-older`"},
		{`flag shardstream mirror (?:create|promote) --strict is gone`, "Remove `--strict` from `mirror create` and `mirror promote`"},
		{`flag shardstream stream undelete --strict is gone`, "if it would hide records. Remove `--strict`"},
		{`flag shardstream put --(?:all-rows|skip-totals) is gone`, "remove `--all-rows` and `--skip-totals`"},
		{`flag shardstream queue dead-letters --(?:count|limit) has lost default=100`, "`queue dead-letters` prints all dead letters"},
		{`flag shardstream (?:search|tail) --all-shards is gone`, "Remove `--all-shards`"},
		{`flag shardstream tail --(?:from|since) has lost default=latest`, "`tail --no-follow` prints the whole stream"},
		{`flag shardstream ` + clientCommands + ` .* has lost variable=(SHARDSTREAM_\w+)`, "`$1`"},
		{`flag shardstream ` + clientCommands + ` .* has lost config`, "config keys set no options of client commands"},
	},
	"files": {
		{`chart gateway.failedBatchStatus is gone`, "`gateway.failedBatchStatus`"},
		{`struct mirrorcheck.SourceCheck has lost json=unsupported`, "The check of a source has no `unsupported`"},
		{`struct (?:mirrors.Wait|sdk.TableRelease) is gone`, "a release has no `ifIdle`"},
		{`struct health.Upgrade has lost json=risks`, "has no field `risks`"},
		{`struct catalog.token\(\) is gone`, "The token endpoint of an Iceberg catalog"},
		{`struct deployment.(?:DataLock is gone|failedStart is gone|receipt has lost json=\w+)`, "does not start a broker that has exited"},
		{`struct sdk.PutSummary has lost json=(disordered|quoted|withoutKey|withoutSeparator)`, "`$1`"},
		{`struct search.(?:Response|Totals) has lost json=byKey`, "its search response has no `byKey`"},
		{`struct use.histogram is gone`, "its JSON has no field `other`"},
	},
	"servers": {
		{`output cluster undrain a: .said is gone`, "read `message` instead of `said`"},
		{`route gateway api POST streams/{stream}/search has lost member=byKey`, "its search response has no `byKey`"},
	},
}

const clientCommands = `(?:archive|backup|bench|channel|cluster|consumers?|keyring|log|mapping|put|queue|restore|stream|tail|version|work)`

// permittedBehaviour has the permissions for the kinds of input whose results differ, by scenario.
var permittedBehaviour = map[string][]permission{
	"inputs": {
		{`put.* has lost the field (disordered|quoted|withoutKey|withoutSeparator)`, "`$1`"},
		{`queue delete more fails`, "Add `--yes` to scripts that run `stream purge`, `queue delete`"},
		{`put: a total (?:row, without named columns|or a note after a blank line) (?:differs|fails)`, "A CSV row of totals, a note"},
		{`put: (?:broken JSON|indented JSON without --format) fails`, "Give `put` a `--format` unless the input is lines of text or JSON objects"},
		{`put: a log (?:differs|fails)`, "`--key-field` and `--key-regexp` reject a line without a partition key, and skip empty lines"},
		{`put: a clean table fails`, "`--skip-lines 0`"},
	},
	"credentials": {
		{`\w+ GET keep-deleted differs`, "Every access key can read `--keep-deleted`"},
		// This key may delete the mirror's policy anyway.
		{`DEPLOYER POST streams/{stream}/mirror/exempt differs`, "For an existing mirror, pass them to `mirror update`"},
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
