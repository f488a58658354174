package cli

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// Exit statuses, part of the command line's contract.
const (
	ExitOK      = 0
	ExitFailure = 1
	ExitUsage   = 2
)

// wrongSettingVariable is an environment variable that sets the exit status for mistakes that no restart can fix. A supervisor
// can't tell those by ExitUsage, because Go also ends a crashed process with status 2. The systemd units set it to 78. It is
// not a flag, because it must work when the flags can't be parsed, and because earlier releases must run under the same unit.
const wrongSettingVariable = "SHARDSTREAM_WRONG_SETTING_STATUS"

// usageError is a mistake in the command line. Its exit status is 2.
type usageError struct{ err error }

func (e usageError) Error() string { return e.err.Error() }
func (e usageError) Unwrap() error { return e.err }

// Usagef is like fmt.Errorf, for a mistake in the command line. systemd does not restart a server after it.
func Usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// settingError is a wrong setting whose exit status is 1.
type settingError struct{ error }

func (e settingError) Unwrap() error { return e.error }

// Settingf is like Usagef, for a wrong setting whose usual exit status is 1 instead of 2. wrongSettingVariable applies to both.
func Settingf(format string, args ...any) error { return settingError{fmt.Errorf(format, args...)} }

// wrongPath lists the errors of the operating system that a wrong setting causes. The others, such as a full disk, may pass.
var wrongPath = []syscall.Errno{syscall.ENOENT, syscall.ENOTDIR, syscall.EISDIR, syscall.EACCES, syscall.EPERM, syscall.EROFS}

// statusOf returns the exit status for a mistake: that of wrongSettingVariable if it is set, and otherwise the usual one. An
// error of the operating system that may be temporary also gets the usual status, so that the supervisor restarts the process.
func statusOf(mistake error, usual int) int {
	cause, fromSystem := errors.AsType[syscall.Errno](mistake)
	mayPass := fromSystem && !slices.Contains(wrongPath, cause)
	status, err := strconv.ParseUint(os.Getenv(wrongSettingVariable), 10, 8)
	if mayPass || err != nil || status == ExitOK {
		return usual
	}
	return int(status)
}
