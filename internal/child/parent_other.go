//go:build !linux || portable

package child

import "syscall"

// dieWithParent does nothing, because there is no portable way.
func dieWithParent(*syscall.SysProcAttr) {}
