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
	chaosProgram  = "go run ./test/chaos/cmd/shardstream-chaos"
	minio         = ".cache/lake/minio/bin"

	// leftToOthers matches the reasons of the tests that belong to another part, to a long form or to a benchmark.
	leftToOthers = `make (test|test-long|test-outside|bench) ONLY=|make release-lists|make test-long. runs it|` +
		`SHARDSTREAM_(LONG|MEASURE|ROUNDS|S3|AGING)\b|no tests to run`
)

func suites() []suite {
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
	return []suite{
		{name: "ci", command: ".ci/run", proof: gotestsumDone, excused: leftToOthers},
		{name: "repeats", command: "make test-long ONLY=repeats", proof: gotestsumDone, excused: leftToOthers},
		{name: "portable", command: "make test ONLY=portable", proof: gotestsumDone, excused: leftToOthers},
		{name: "install", command: "make test ONLY=install", proof: `\b[1-9]\d* passed`},
		{
			name: "upgrade-held", proof: gotestsumDone, excused: "no tests to run",
			command: "make test ONLY=upgrade 'PREVIOUS=$(OLDEST_HELD)' 'UPGRADES=TestUpdateAndRollback|TestTwoReleases'",
		},
		part("test-outside", "oracles", ""),
		part("test-outside", "clients", `SKIP: \S+/lifion\S*fanout `), // it always calls AWS
		part("test-outside", "lake", `SKIP: TestBuckets/s3 `),         // the suite disasters runs it
		part("test-outside", "kubernetes", ""),
		part("test-outside", "statefulset", ""),
		{name: "packages", command: "make test-outside ONLY=dist", proof: goTestPassed},
		part("test-outside", "hosts", ""),
		part("test-outside", "proxies", ""),
		part("test-outside", "arm64", ""),
		part("test-long", "floods", ""),
		part("test-long", "links", ""),
		part("test-long", "overload", ""),
		part("test-long", "replays", ""),
		{name: "disasters", command: "make " + minio + "/minio test-long ONLY=disasters", proof: goTestPassed},
		part("test-long", "aging", ""),
		{
			name: "fuzz", list: "make fuzz-targets", steps: matches(`^(\S+:Fuzz\w*)$`),
			command: "make fuzz FUZZTIME=1m FUZZ=$1", proof: `^fuzz: .* execs: [1-9]`,
		},
		chaos("all"),
		chaos("two"),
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
