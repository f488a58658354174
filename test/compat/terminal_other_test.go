//go:build !linux

package compat

import (
	"os"
	"testing"
)

func openTerminal(t *testing.T) (master, terminal *os.File) {
	t.Skip("needs Linux's pseudo-terminals")
	return nil, nil
}
