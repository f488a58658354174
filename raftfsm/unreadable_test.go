package raftfsm

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"shardstream/stream"
)

// A broker gives up a disk whose metadata is corrupt, so a failed read must have another Kind.
func TestFailedReadIsNoCorruption_I27(t *testing.T) {
	dir := t.TempDir()
	unreadable, err := os.Open(dir) // each read of a directory fails
	must(t, err)
	defer unreadable.Close()
	errs := map[string]error{}
	_, errs["mark"] = readMark(dir, unreadable)
	_, _, errs["snapshot's header"] = readSnapHead(unreadable, "")
	_, errs["snapshot's body"] = readState(unreadable)
	must(t, createMark(filepath.Join(dir, markFile)), os.Mkdir(filepath.Join(dir, boltFile), 0o700))
	_, errs["log"] = HasState(dir)
	for file, err := range errs {
		if !errors.Is(err, syscall.EISDIR) || errors.Is(err, stream.Corrupt) {
			t.Errorf("%s: %v", file, err)
		}
	}
}

func holdsState(t *testing.T, dir string) bool {
	t.Helper()
	held, err := HasState(dir)
	must(t, err)
	return held
}
