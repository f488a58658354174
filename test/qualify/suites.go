package main

import (
	"regexp"
	"time"
)

// suite is one row of the table.
type suite struct {
	name string

	// command is a shell command that runs one step. Its arguments are the words of the step's name. $LOG is its log, and
	// $SEED is a random number, which stays the same until the step passes.
	command string

	// list is a shell command, in whose output steps finds the names of the steps. Without it, the suite is one step.
	list  string
	steps parser

	// limit is the time after which a run of the suite fails. It leaves room for a machine of half the usual speed.
	limit time.Duration

	// markdown is a regular expression for the steps that read Markdown files.
	markdown string

	// proof is a regular expression that a step's output matches only if the step tested something.
	proof string

	// excused is a regular expression for the skips that no tool and no permission would avoid.
	excused string
}

func (s suite) readsMarkdown(step string) bool {
	return s.markdown != "" && regexp.MustCompile(s.markdown).MatchString(step)
}

const (
	goTestPassed  = `^--- PASS: `
	gotestsumDone = `^DONE [1-9]\d* tests`
	somePassed    = `^[1-9]\d* passed, ` // of tools/make/skipped.awk; gotestsum counts skipped tests too
	nodePassed    = `^ℹ pass [1-9]`
	pytestPassed  = `\b[1-9]\d* passed`
	episodePassed = `faults .*: ok$`
	figures       = `^\| .*\d|\d/s\b|ns/op`
	everyStep     = `^`
	chaosProgram  = "go run ./test/faults/chaos/cmd/shardstream-chaos"
	minio         = ".cache/lake/minio/bin"

	// leftToOthers matches the reasons of the tests that belong to another part, to a long form or to a benchmark.
	leftToOthers = `make (test|bench|generate)[a-z-]* (ONLY=|runs it)|SHARDSTREAM_(LONG|MEASURE|ROUNDS|S3|AGING)\b|no tests to run`
)

// eachLine parses a listing that prints only the names of the steps.
var eachLine = matches(`^([\w/ -]+)$`)

// part returns a suite of one step, which runs Go tests with a part of a make target.
func part(target, name string, limit time.Duration) suite {
	return suite{name: name, limit: limit, command: "make " + target + " ONLY=" + name, proof: goTestPassed}
}

// withMarkdown returns the suite with all its steps marked as readers of Markdown.
func (s suite) withMarkdown() suite {
	s.markdown = everyStep
	return s
}
