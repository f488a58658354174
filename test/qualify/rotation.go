package main

import "time"

// A slice is the suites of one nightly run.
type slice struct {
	name   string
	suites []suite
}

// rotation returns the suites that are not in the gate.
func rotation() []slice {
	return []slice{
		{"chaos", []suite{chaosSuite("all"), chaosSuite("two")}},
		{"healing", []suite{healingSuite("all"), healingSuite("two")}},
		{"links", linkSuites()},
		{"clients", clientSuites()},
		{"hosts", []suite{part("test-outside", "hosts", time.Hour).withMarkdown(), part("test-long", "large", 30*time.Minute)}},
		{"kubernetes", []suite{part("test-outside", "kubernetes", 100*time.Minute).withMarkdown()}},
		{"operations", operationSuites()},
		{"platforms", platformSuites()},
		{"repeats", repeatSuites()},
		{"soak", []suite{soakSuite("soak", "grep -v -e -all -e -two").withMarkdown()}},
		{"soak-all", []suite{soakSuite("soak-all", "grep -e -all")}},
		{"soak-two", []suite{soakSuite("soak-two", "grep -e -two")}},
		{"mutants", mutantSuites()},
	}
}

// chaosSuite has a step for each nemesis, because a run of HOURS would end before the later nemeses have had their turn.
func chaosSuite(mode string) suite {
	return suite{
		name: "chaos-" + mode, limit: 160 * time.Minute, proof: episodePassed,
		list: chaosProgram + " --nemesis list | grep -v ^lasting-", steps: matches(`^([a-z0-9-]+) `),
		command: "make test-long ONLY=chaos ACKNOWLEDGE=" + mode + ` CHAOS="--once --length 20 --nemesis $1 --seed $SEED --report $LOG.html"`,
	}
}

// healingSuite has the nemeses whose fault lasts. Leaders must stay for longer than the longest cool-down of a slow broker.
func healingSuite(mode string) suite {
	return suite{
		name: "healing-" + mode, limit: 90 * time.Minute, proof: episodePassed,
		list: chaosProgram + " --nemesis list", steps: matches(`^(lasting-[a-z-]+) `),
		command: "make test-long ONLY=chaos ACKNOWLEDGE=" + mode + ` CHAOS="--once --length 90 --nemesis $1 --seed $SEED --report $LOG.html"`,
	}
}

func linkSuites() []suite {
	return []suite{{
		name: "links", limit: 3 * time.Hour, list: "grep -rh '^func TestLinks' test/cluster", steps: matches(`^func TestLinks(\w+)`),
		command: "make test-long ONLY=links RUN=$1", proof: goTestPassed,
	}}
}

func clientSuites() []suite {
	return []suite{
		{
			name: "clients", limit: 4 * time.Hour, markdown: `^(TestClicksPage|TestTutorialKCL)$`,
			list: "grep -rh '^func Test' test/e2e/realclients", steps: matches(`^func (Test\w+)\(t `),
			command: `make test-outside ONLY=clients RUN="^$1\z"`, proof: goTestPassed,
			excused: `SKIP: \S+/lifion\S*fanout `, // it always calls AWS
		},
		part("test-outside", "failover", 30*time.Minute).withMarkdown(),
		part("test-outside", "junit", 15*time.Minute).withMarkdown(),
	}
}

func operationSuites() []suite {
	return []suite{
		{
			name: "rehearsal", limit: 75 * time.Minute, list: "seq 3", steps: eachLine,
			command: "make test-long ONLY=rehearsal SEED=$SEED", proof: goTestPassed + "TestRehearsal ",
		},
		part("test-long", "aging", 80*time.Minute),
		part("test-long", "failback", time.Hour).withMarkdown(),
		{name: "sites", limit: 30 * time.Minute, command: "make test-long ONLY=sites SEED=$SEED", proof: goTestPassed + "TestSites "},
		part("test-long", "replays", time.Hour),
		part("test-long", "floods", 20*time.Minute),
	}
}

func platformSuites() []suite {
	return []suite{
		{
			name: "lake", limit: 2 * time.Hour, markdown: everyStep, proof: goTestPassed,
			command: "SHARDSTREAM_SEED=$SEED make test-outside ONLY=lake",
			excused: `SKIP: TestBuckets/s3 `, // the suite disasters runs it
		},
		{name: "oracles", limit: 30 * time.Minute, command: "SHARDSTREAM_SEED=$SEED make test-outside ONLY=oracles", proof: goTestPassed},
		{name: "install", limit: 30 * time.Minute, markdown: everyStep, command: "make test ONLY=install", proof: pytestPassed},
		{name: "portable", limit: 45 * time.Minute, command: "make test ONLY=portable", proof: gotestsumDone, excused: leftToOthers},
		part("test-outside", "arm64", 90*time.Minute).withMarkdown(),
	}
}

func repeatSuites() []suite {
	return []suite{
		{
			name: "e2e", limit: time.Hour, markdown: everyStep,
			command: "make test-long ONLY=e2e FORMAT=testname", proof: gotestsumDone, excused: leftToOthers,
		},
		{
			name: "repeats", limit: 2 * time.Hour, markdown: `^unit$`,
			list: "make list-REPEATS | grep -vx race", steps: eachLine, // the soak includes all of race
			command: "GOFLAGS=-count=1 make test-long ONLY=repeats REPEATS=$1", proof: gotestsumDone + "|" + nodePassed, excused: leftToOthers,
		},
		{
			name: "bench", limit: 75 * time.Minute, list: "make list-PARTS", steps: matches(`^bench\.(\S+)$`),
			command: "make bench ONLY=$1 QUICK=1", proof: goTestPassed + "|" + pytestPassed + "|" + figures,
		},
		// It is last, because a failing input changes the tree, which ends the run.
		{
			name: "fuzz", limit: 75 * time.Minute, list: "make fuzz-targets", steps: matches(`^(\S+:Fuzz\w*)$`),
			command: "make fuzz FUZZTIME=1m FUZZ=$1", proof: `^fuzz: .* execs: [1-9]`,
		},
	}
}

func soakSuite(name, filter string) suite {
	return suite{
		name: name, limit: 330 * time.Minute, list: "make list-SOAK | " + filter, steps: eachLine,
		command: "make test-long ONLY=soak SOAK=$1 SEED=$SEED", proof: somePassed, excused: leftToOthers,
	}
}

func mutantSuites() []suite {
	return []suite{
		{
			name: "saboteurs", limit: 90 * time.Minute, list: chaosProgram + " --saboteurs list", steps: matches(`^([a-z0-9-]+) +([0-9a-f]+) `),
			command: `make test-long ONLY=saboteurs CHAOS="--saboteurs $1"`, proof: `^\| .*, seed \d+`,
		},
		{
			name: "mutants", limit: 4 * time.Hour, list: "make mutant-names", steps: leafTests,
			command: `make test-long.mutants MUTATED=$1 MUTANTS="^$2\z${3:+/^$3\z}"`, proof: goTestPassed,
		},
	}
}
