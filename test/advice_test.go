package test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// onlyShows stands for the test of a command that changes nothing, and so can't end a finding.
const onlyShows = ""

// adviceTests has an entry for each file of admin/health and each command that the file advises. The entry
// names the tests that cause the file's findings, run the command, and see the findings end.
var adviceTests = map[string]string{
	"acknowledge.go: cluster recover":               "TestAdviceContinuesWithOneCopy",
	"archive.go: archive check":                     "TestAdviceUnitesArchives",
	"archive.go: archive give-up":                   "TestArchiveGiveUp",
	"backups.go: backup":                            "TestBackupAndRestoreSayWhatIsWrong",
	"backups.go: restore":                           onlyShows,
	"brokers.go: cluster drain":                     "TestAdviceReplacesBrokers",
	"brokers.go: cluster remove":                    "TestAdviceReplacesBrokers",
	"brokers.go: cluster undrain":                   "TestAdviceCancelsABlockedDrain",
	"brokers.go: stream purge":                      "TestFullDiskIsCurable_I30",
	"brokers.go: stream trim":                       "TestTrimCuresFullDisks",
	"certificates.go: certs renew":                  "TestAdviceRenewsCertificates",
	"disks.go: stream trim":                         "TestRepairWaitsForDiskSpace",
	"consumers.go: consumers list":                  onlyShows,
	"consumers.go: mirror list":                     onlyShows,
	"fences.go: stream list":                        onlyShows,
	"last_copy.go: cluster salvage":                 "TestAdviceSalvagesALastCopy_I29",
	"maintenance.go: cluster maintenance":           "TestMaintenance",
	"quorum.go: cluster recover":                    "TestDisasters",
	"movement.go: cluster rebalance":                "TestAdviceReplacesBrokers",
	"movement.go: cluster status":                   onlyShows,
	"repair.go: cluster recover":                    "TestFlippedBitInSegment",
	"restore.go: cluster recover":                   "TestAdviceCompletesARestore",
	"restore.go: restore":                           "TestAdviceCompletesARestore",
	"shards.go: cluster recover":                    "TestFlippedBitInSegment TestAdviceFinishesARecovery",
	"stream_restores.go: stream restore":            "TestStreamRestoreContinuesOrIsGivenUp",
	"stream_restores.go: stream delete":             "TestStreamRestoreContinuesOrIsGivenUp",
	"stream_restores.go: cluster resume-deliveries": "TestStreamRestorePausesDeliveries",
	"upgrade.go: cluster upgrade":                   "TestAdviceFinishesAnOldHold",
	"voters.go: cluster recover":                    "TestAdviceFinishesARecovery",
	"zones.go: cluster rebalance":                   "TestAdviceReplacesBrokers",
}

// TestEachAdviceHasATest fails if `cluster status` advises a command that no test follows.
func TestEachAdviceHasATest(t *testing.T) {
	command := regexp.MustCompile(`shardstream ([a-z]+(?: [a-z][a-z-]*)?)`)
	var tests strings.Builder
	advised := make(map[string]bool)
	for _, path := range find(t, func(path string) bool { return strings.HasSuffix(path, ".go") }) {
		source, err := os.ReadFile(path)
		switch {
		case err != nil:
			t.Fatal(err)
		case strings.HasSuffix(path, "_test.go"):
			tests.Write(source)
		case filepath.Dir(path) == "../admin/health":
			for _, m := range command.FindAllStringSubmatch(strings.ReplaceAll(string(source), "RecoverCommand(", "shardstream cluster recover("), -1) {
				advised[filepath.Base(path)+": "+m[1]] = true
			}
		}
	}
	for advice := range advised {
		if _, listed := adviceTests[advice]; !listed {
			t.Errorf("%s has no test: see follow in test/cluster/advice_test.go", advice)
		}
	}
	for advice, names := range adviceTests {
		if !advised[advice] {
			t.Errorf("%s is not advised", advice)
		}
		for name := range strings.FieldsSeq(names) {
			if !strings.Contains(tests.String(), "\nfunc "+name+"(") {
				t.Errorf("%s: there is no %s", advice, name)
			}
		}
	}
}
