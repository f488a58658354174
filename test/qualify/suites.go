package main

// suite is one row of the table.
type suite struct {
	name string

	// command is a shell command that runs one step. Its arguments are the words of the step's name, and $LOG is its log.
	command string

	// list is a shell command, in whose output steps finds the names of the steps. Without it, the suite is one step.
	list  string
	steps parser

	// proof is a regular expression that a step's output matches only if the step tested something.
	proof string

	// excused is a regular expression for the skips that no tool and no right would avoid.
	excused string
}

const (
	goTestPassed  = `^--- PASS: `
	gotestsumDone = `^DONE [1-9]\d* tests`
	somePassed    = `^[1-9]\d* passed, ` // of tools/make/skipped.awk; gotestsum counts skipped tests too
	nodePassed    = `^ℹ pass [1-9]`
	pytestPassed  = `\b[1-9]\d* passed`
	figures       = `^\| .*\d|\d/s\b|ns/op`
	chaosProgram  = "go run ./test/chaos/cmd/shardstream-chaos"
	minio         = ".cache/lake/minio/bin"

	// leftToOthers matches the reasons of the tests that belong to another part, to a long form or to a benchmark.
	leftToOthers = `make (test|test-long|test-outside|bench) ONLY=|make release-lists|make test-long. runs it|` +
		`SHARDSTREAM_(LONG|MEASURE|ROUNDS|S3|AGING)\b|no tests to run`
)

// suites returns the suites in the order in which they run: first those that find most for their time, and last those
// that test the tests. The suite ci installs tools that later suites use.
func suites() []suite {
	lines := matches(`^([\w-]+)$`)
	part := func(target, name, excused string) suite {
		return suite{name: name, command: "make " + target + " ONLY=" + name, proof: goTestPassed, excused: excused}
	}
	// A run of HOURS would end before the later nemeses have had their turn.
	chaos := func(mode string) suite {
		return suite{
			name: "chaos-" + mode, list: chaosProgram + " --nemesis list", steps: matches(`^([a-z0-9-]+) `), proof: `faults .*: ok$`,
			command: "make test-long ONLY=chaos ACKNOWLEDGE=" + mode + ` CHAOS="--once --length 20 --nemesis $1 --report $LOG.html"`,
		}
	}
	// Each acknowledgement mode is a suite of its own, so that separate checkouts can run them at the same time.
	soak := func(name, filter string) suite {
		return suite{
			name: name, list: "make list-SOAK | " + filter, steps: lines,
			command: "make test-long ONLY=soak SOAK=$1", proof: somePassed, excused: leftToOthers,
		}
	}
	return []suite{
		{
			name: "ci", list: `sed -n 's/^stages=(\(.*\))$/\1/p' .ci/run | tr ' ' '\n'`, steps: lines,
			command: ".ci/run $1", proof: gotestsumDone + `|^Stage (site|check|lint) passed`, excused: leftToOthers,
		},
		{
			name: "upgrade-held", proof: gotestsumDone, excused: "no tests to run",
			command: "make test ONLY=upgrade 'PREVIOUS=$(OLDEST_HELD)' 'UPGRADES=TestUpdateAndRollback|TestTwoReleases'",
		},
		part("test-outside", "proxies", ""),
		part("test-outside", "statefulset", ""),
		part("test-long", "floods", ""),
		part("test-long", "overload", ""),
		{name: "disasters", command: "make " + minio + "/minio test-long ONLY=disasters", proof: goTestPassed},
		{name: "e2e", command: "make test-long ONLY=e2e FORMAT=testname", proof: gotestsumDone, excused: leftToOthers},
		{
			name: "bench", list: "make list-PARTS", steps: matches(`^bench\.(\S+)$`),
			command: "make bench ONLY=$1 QUICK=1", proof: goTestPassed + "|" + pytestPassed + "|" + figures,
		},
		{name: "rehearsal", list: "seq 3", steps: lines, command: "make test-long ONLY=rehearsal SEED=$1", proof: goTestPassed + "TestRehearsal "},
		{
			name: "repeats", list: "make list-REPEATS | grep -vx race", steps: lines, // the soak includes all of race
			command: "make test-long ONLY=repeats REPEATS=$1", proof: gotestsumDone + "|" + nodePassed, excused: leftToOthers,
		},
		part("test-outside", "oracles", ""),
		{name: "install", command: "make test ONLY=install", proof: pytestPassed},
		{name: "portable", command: "make test ONLY=portable", proof: gotestsumDone, excused: leftToOthers},
		part("test-outside", "arm64", ""),
		part("test-outside", "hosts", ""),
		part("test-long", "replays", ""),
		part("test-outside", "lake", `SKIP: TestBuckets/s3 `), // the suite disasters runs it
		{name: "packages", command: "make test-outside ONLY=dist", proof: goTestPassed},
		part("test-outside", "kubernetes", ""),
		{
			name: "links", list: "grep -rh '^func TestLinks' test/cluster", steps: matches(`^func TestLinks(\w+)`),
			command: "make test-long ONLY=links RUN=$1", proof: goTestPassed,
		},
		chaos("all"),
		chaos("two"),
		part("test-outside", "junit", ""),
		part("test-outside", "failover", ""),
		part("test-long", "failback", ""),
		{
			name: "clients", list: "grep -rh '^func Test' test/realclients", steps: matches(`^func (Test\w+)\(t `),
			command: `make test-outside ONLY=clients RUN="^$1\z"`, proof: goTestPassed,
			excused: `SKIP: \S+/lifion\S*fanout `, // it always calls AWS
		},
		{
			name: "fuzz", list: "make fuzz-targets", steps: matches(`^(\S+:Fuzz\w*)$`),
			command: "make fuzz FUZZTIME=1m FUZZ=$1", proof: `^fuzz: .* execs: [1-9]`,
		},
		part("test-long", "aging", ""),
		soak("soak", "grep -v -e -all -e -two"),
		soak("soak-all", "grep -e -all"),
		soak("soak-two", "grep -e -two"),
		{
			name: "saboteurs", list: chaosProgram + " --saboteurs list", steps: matches(`^([a-z0-9-]+) +([0-9a-f]+) `),
			command: `make test-long ONLY=saboteurs CHAOS="--saboteurs $1"`, proof: `^\| .*, seed \d+`,
		},
		{
			name: "mutants", list: "make mutant-names", steps: leafTests,
			command: `make test-long.mutants MUTATED=$1 MUTANTS="^$2\z${3:+/^$3\z}"`, proof: goTestPassed,
		},
	}
}
