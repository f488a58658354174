package cli

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"
)

// Exit statuses, part of the command line's contract.
const (
	ExitOK      = 0
	ExitFailure = 1
	ExitUsage   = 2
)

// wrongSettingVariable names another exit status for the mistakes that no restart can cure. A supervisor needs it, because Go also
// ends a crashed process with status 2. It is no flag, because it must work when the flags can't be parsed, and because earlier
// releases must run under the same systemd unit.
const wrongSettingVariable = "SHARDSTREAM_WRONG_SETTING_STATUS"

// usageError is a mistake in the command line. Its exit status is 2.
type usageError struct{ err error }

func (e usageError) Error() string { return e.err.Error() }
func (e usageError) Unwrap() error { return e.err }

// Usagef is like fmt.Errorf, for a mistake in the command line. systemd does not restart a server after it: see Unusablef.
func Usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// unusableError is the cause of a usageError that may pass while the settings stay the same.
type unusableError struct{ error }

func (e unusableError) Unwrap() error { return e.error }

// Unusablef is like Usagef, for a file or a service that a server's setting names. It may work at the next start.
func Unusablef(format string, args ...any) error {
	return usageError{unusableError{fmt.Errorf(format, args...)}}
}

// usageStatus returns the exit status for a mistake. Any error of the operating system may pass.
func usageStatus(mistake error) int {
	mayPass := errors.As(mistake, new(unusableError)) || errors.As(mistake, new(syscall.Errno))
	status, err := strconv.ParseUint(os.Getenv(wrongSettingVariable), 10, 8)
	if mayPass || err != nil || status == ExitOK {
		return ExitUsage
	}
	return int(status)
}
