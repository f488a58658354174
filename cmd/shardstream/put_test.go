package main

import (
	"strings"
	"testing"
)

func TestPutRefusesOptionsThatDoNotFit(t *testing.T) {
	for args, want := range map[string]string{
		"--format csv --key-json id":      "use --key-column",
		"--format json --key-column id":   "use --key-json",
		"--key-json a..b":                 "like user.id",
		"--key-json id --key-random":      "can't be used together",
		"--separator ;":                   "go with --format csv",
		"--format csv --separator ;;":     "one ASCII character",
		"--key-column id --skip-lines=-1": "at least 0",
	} {
		if status, _, stderr := runCLI(t, "", strings.Fields("put s --endpoint http://127.0.0.1:1 "+args)...); status != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: status %d: %s", args, status, stderr)
		}
	}
}
