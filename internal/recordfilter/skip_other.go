//go:build !amd64

package recordfilter

func skipToPair(_, _ []byte, _, _ uint64) int { return 0 }
