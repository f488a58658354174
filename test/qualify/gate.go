package main

import "time"

// gateLimit is the time after which a run of the whole gate fails.
const gateLimit = 150 * time.Minute

// gateNemeses has three nemeses each for power failures, disk failures, partitions, and changes of the cluster.
const gateNemeses = "power-torn power-pause lag-then-power " +
	"failing-disk full-disk lag-then-wipe " +
	"isolate-from-brokers halves pause-then-kill " +
	"membership-kill upgrade everything"

// gate returns the suites that a release must pass. They have either found faults of the product, or are the only check of
// something that users get. Their seeds are fixed, so that an urgent fix does not wait for an old, rare fault.
// The suite ci installs tools that later suites use.
func gate() []suite {
	return []suite{
		{
			name: "ci", limit: 60 * time.Minute, markdown: `^(site|lint|test|slow)$`,
			list: `sed -n 's/^stages=(\(.*\))$/\1/p' .ci/run | tr ' ' '\n'`, steps: eachLine,
			command: ".ci/run $1", proof: gotestsumDone + `|^Stage (site|check|lint) passed`, excused: leftToOthers,
		},
		{name: "releases", limit: 30 * time.Minute, command: "make test ONLY=releases", proof: somePassed},
		{
			name: "gate-rehearsal", limit: 25 * time.Minute,
			command: "make test-long ONLY=rehearsal SEED=1", proof: goTestPassed + "TestRehearsal ",
		},
		{name: "gate-aging", limit: 20 * time.Minute, command: "make test-long ONLY=aging AGE=10m", proof: goTestPassed},
		{
			name: "gate-chaos", limit: 40 * time.Minute, proof: episodePassed,
			list: `for nemesis in ` + gateNemeses + `; do echo $nemesis all; echo $nemesis two; done`, steps: eachLine,
			command: `make test-long ONLY=chaos ACKNOWLEDGE=$2 ` +
				`CHAOS="--once --length 20 --queues --leases --nemesis $1 --seed 1 --report $LOG.html"`,
		},
		{
			name: "gate-simulation", limit: 10 * time.Minute, list: `printf '%s\n' TestSchedules TestSchedulesWithTwo`, steps: eachLine,
			command: `make test-long ONLY=soak IN=./test/faults/sim RUN="^$1\z" ARGS='-from=1 -runs=1000'`, proof: somePassed,
		},
		{
			name: "gate-model", limit: 10 * time.Minute, proof: somePassed,
			command: "SHARDSTREAM_MINUTES=3 make test-long ONLY=soak IN=./test/faults/model ARGS=-from=1",
		},
		{name: "disasters", limit: 15 * time.Minute, command: "make .cache/minio.installed test-long ONLY=disasters", proof: goTestPassed},
		{
			name: "gate-clients", limit: 25 * time.Minute,
			list: `printf '%s\n' TestAWSCLI TestKPL 'TestKCL 3' TestKCLAcrossReshardAndTrim`, steps: eachLine,
			command: `make test-outside ONLY=clients CLIENTS='kcl2 kcl3 kpl' RUN="^$1\z/$2"`, proof: goTestPassed,
		},
		{
			name: "gate-lake", limit: 15 * time.Minute, proof: goTestPassed + "TestLakeUnderFaults ", excused: "no tests to run",
			command: "SHARDSTREAM_SEED=1 make test-outside ONLY=lake RUN=UnderFaults RECORDS=500000",
		},
		part("test-long", "overload", 10*time.Minute),
		part("test-outside", "proxies", 10*time.Minute),
		{name: "packages", limit: 40 * time.Minute, markdown: everyStep, command: "make test-outside ONLY=dist", proof: goTestPassed},
	}
}
