//go:build !linux || portable

package child

import (
	"os"
	"syscall"
)

func ownProgram() (string, error) { return os.Executable() }

func dieWithThread(*syscall.SysProcAttr) {}
