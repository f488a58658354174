package use

import (
	"fmt"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

// excuseDenied takes the error of the wait for a new resource. It turns a missing right to describe into a warning,
// because a script that repeats the command after a failure would create a second mapping, or fail again.
func excuseDenied(e *cli.Env, kind string, err error) error {
	if sdk.CallCode(err) != "AccessDeniedException" {
		return err
	}
	fmt.Fprintf(e.Stderr, "warning: the %s is created, but this key can't see whether it becomes ready: %v\n", kind, err)
	return nil
}
