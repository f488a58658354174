//go:build !amd64

package recordfilter

// skipToPair skips nothing without vector instructions, so that the caller searches all bytes itself.
func skipToPair(_, _ []byte, _, _ uint64) int { return 0 }
