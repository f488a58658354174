package use

import (
	"errors"
	"fmt"

	"shardstream/cmd/internal/cli"
	"shardstream/internal/text"
)

// lossFlags serve the commands that replace a stream's records, and that scripts of earlier releases run without confirmation.
type lossFlags struct {
	Strict bool `env:"-" help:"Change nothing, and exit with status 1, if the command warns that it would delete or hide records."`
	cli.ConfirmFlag
}

var errStrict = errors.New("nothing was changed, because --strict stops at a warning. To accept the warnings, run the command without --strict")

// warn prints warnings about a loss of records. With --strict, any warning is an error.
func (f lossFlags) warn(e *cli.Env, warnings []string) error {
	for _, warning := range warnings {
		fmt.Fprintln(e.Stderr, "warning:", text.Printable([]byte(warning)))
	}
	if f.Strict && len(warnings) > 0 {
		return errStrict
	}
	return nil
}

// confirm is like warn, but also asks at an interactive shell if there is a warning. action describes the change.
func (f lossFlags) confirm(e *cli.Env, warnings []string, action string) error {
	if err := f.warn(e, warnings); err != nil || len(warnings) == 0 {
		return err
	}
	return f.ConfirmIfInteractive(e, func() string { return action })
}
