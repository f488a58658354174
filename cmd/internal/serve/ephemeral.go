package serve

import (
	"fmt"
	"log/slog"
	"os"

	"shardstream/internal/child"
)

// makeEphemeralDir creates the directory of --ephemeral. If this process is killed before it calls remove, a guard process
// removes the directory.
func makeEphemeralDir(log *slog.Logger) (dir string, remove func() error, _ error) {
	dir, err := os.MkdirTemp("", "shardstream-")
	if err != nil {
		return "", nil, fmt.Errorf("can't make a temporary data directory: %w", err)
	}
	guard, stopGuard, err := child.StartGuard("work-guard")
	if err != nil { // as under an emulator, which can't start the program again
		log.Warn("the data directory will stay if this process is killed", "dir", dir, "error", err)
		return dir, func() error { return os.RemoveAll(dir) }, nil
	}
	child.RemoveAtEnd(guard, dir)
	return dir, func() error {
		defer stopGuard()
		return os.RemoveAll(dir)
	}, nil
}
