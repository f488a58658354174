package main

import (
	"regexp"
	"slices"
	"strings"
)

// A parser finds the names of a suite's steps in the output of its listing, and the fingerprints of the steps that have one.
type parser func(output string) (steps []string, fingerprints map[string]string)

// matches returns a parser for one step per line. The pattern's first group is the name, and an optional second is the fingerprint.
func matches(pattern string) parser {
	return func(output string) (steps []string, fingerprints map[string]string) {
		fingerprints = make(map[string]string)
		for _, m := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(output, -1) {
			steps = append(steps, m[1])
			if len(m) > 2 {
				fingerprints[m[1]] = m[2]
			}
		}
		return steps, fingerprints
	}
}

// leafTests parses the output of `go test -v`. It names each subtest "PACKAGE TEST SUBTEST", and a test without one "PACKAGE TEST".
func leafTests(output string) (steps []string, fingerprints map[string]string) {
	fingerprints = make(map[string]string)
	var tests []string // of the package whose last line is still to come
	attributes := make(map[string]string)
	for line := range strings.Lines(output) {
		switch words := strings.Fields(line); {
		case strings.HasPrefix(line, "=== RUN "):
			parent, _, _ := strings.Cut(words[2], "/")
			tests = slices.DeleteFunc(tests, func(other string) bool { return other == parent })
			tests = append(tests, words[2])
		case strings.HasPrefix(line, "=== ATTR ") && words[3] == "fingerprint":
			attributes[words[2]] = words[4]
		case strings.HasPrefix(line, "ok  \t"):
			for _, test := range tests {
				step := words[1] + " " + strings.Replace(test, "/", " ", 1)
				steps = append(steps, step)
				fingerprints[step] = attributes[test]
			}
			tests = nil
			clear(attributes)
		}
	}
	return steps, fingerprints
}
