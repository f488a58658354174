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
		{"soak", []suite{soakSuite()}},
		{"simulations", []suite{simulationSuite()}},
		{"soak-all", clusterSuites("all")},
		{"soak-two", clusterSuites("two")},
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
		part("test-long", "replays", time.Hour),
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
			name: "repeats", limit: time.Hour, list: `printf '%s\n' console releases`, steps: eachLine,
			command: "SHARDSTREAM_LONG=1 make test ONLY=$1", proof: gotestsumDone + "|" + nodePassed, excused: leftToOthers,
		},
		{
			name: "race", limit: 2 * time.Hour, list: `printf '%s\n' admin broker cmd gateway internal raftfsm stream test/harness`, steps: eachLine,
			command: "make test ONLY=race SHORT= IN=./$1/...", proof: somePassed, excused: leftToOthers,
		},
		{
			name: "bench", limit: 75 * time.Minute, list: "make list-PARTS", steps: matches(`^bench\.(\S+)$`),
			command: "make bench ONLY=$1 QUICK=1", proof: goTestPassed + "|" + pytestPassed + "|" + figures,
		},
		// It is last, because a failing input changes the tree, which ends the run.
		{
			name: "fuzz", limit: 75 * time.Minute, list: "make list-FUZZ", steps: matches(`^(\S+:Fuzz\w*)$`),
			command: "make fuzz FUZZTIME=1m FUZZ=$1", proof: `^fuzz: .* execs: [1-9]`,
		},
	}
}

// The listings of the packages whose tests have a long form, and of those that take a first seed.
const (
	withLongForm = `git grep -lE 'form\.(Long|Size)' -- '*_test.go' | xargs -n1 dirname | sort -u`
	withSeeds    = `git grep -l 'flag.Uint64(.from' -- '*_test.go' ':!test/qualify' | xargs -n1 dirname | sort -u`
)

// soakSuite runs the long form of each package that no other suite runs.
func soakSuite() suite {
	return suite{
		name: "soak", limit: 330 * time.Minute, markdown: everyStep, steps: eachLine,
		list:    withLongForm + ` | grep -vxF -e test/cluster -e test/compat -e test/faults/chaos -e "$(` + withSeeds + `)"`,
		command: "make test-long ONLY=soak IN=./$1", proof: somePassed, excused: leftToOthers,
	}
}

func simulationSuite() suite {
	return suite{
		name: "simulations", limit: 330 * time.Minute, list: withSeeds, steps: eachLine,
		command: "make test-long ONLY=soak IN=./$1 ARGS=-from=$SEED", proof: somePassed, excused: leftToOthers,
	}
}

// clusterSuites repeat each fault of the cluster tests 20 times in one acknowledgement mode.
func clusterSuites(mode string) []suite {
	return []suite{
		{
			name: "cluster-" + mode, limit: 300 * time.Minute, proof: somePassed, excused: leftToOthers,
			command: "SHARDSTREAM_ROUNDS=20 make test-long ONLY=soak IN=./test/cluster ACKNOWLEDGE=" + mode,
		},
		{
			name: "episodes-" + mode, limit: 30 * time.Minute, proof: somePassed,
			command: "SHARDSTREAM_LONG=1 make test ONLY=chaos ACKNOWLEDGE=" + mode,
		},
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
			command: `make test-long.mutants IN=$1 RUN="^$2\z${3:+/^$3\z}"`, proof: goTestPassed,
		},
	}
}
