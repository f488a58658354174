//go:build !linux || portable

package child

import (
	"os"
	"syscall"
)

func ownProgram() (string, error) { return os.Executable() }

// dieWithThread does nothing, because only Linux can signal a child when its parent dies.
func dieWithThread(*syscall.SysProcAttr) {}
