package cli

import (
	"io/fs"
	"syscall"
	"testing"
)

func TestFaultOfTheMachineIsNoWrongSetting(t *testing.T) {
	t.Setenv(wrongSettingVariable, "78")
	for cause, want := range map[syscall.Errno]int{
		syscall.ENOENT: 78, syscall.EACCES: 78, syscall.EROFS: 78, syscall.EIO: ExitUsage, syscall.ENOSPC: ExitUsage, syscall.ENFILE: ExitUsage,
	} {
		if got := statusOf(Usagef("--audit-log: %w", &fs.PathError{Err: cause}), ExitUsage); got != want {
			t.Errorf("%v: got status %d, want %d", cause, got, want)
		}
	}
}
