package use

import (
	"fmt"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

// excuseDenied filters the error of the wait for a resource that was just created. If the key only lacks the permission to
// describe the resource, it prints a warning and returns nil. After a failure, a script would repeat the command, and create a
// second mapping or fail on the taken name.
func excuseDenied(e *cli.Env, kind string, err error) error {
	if sdk.CallCode(err) != "AccessDeniedException" {
		return err
	}
	fmt.Fprintf(e.Stderr, "warning: the %s is created, but this key can't see whether it becomes ready: %v\n", kind, err)
	return nil
}
