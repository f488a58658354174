//go:build !portable

package child

import "syscall"

// ownProgram returns a path that stays valid if an update replaces the program's file.
func ownProgram() (string, error) { return "/proc/self/exe", nil }

func dieWithThread(attributes *syscall.SysProcAttr) { attributes.Pdeathsig = syscall.SIGKILL }
