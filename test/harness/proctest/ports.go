package proctest

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// Addresses returns n loopback addresses, at most 19, that stay reserved until the test ends. Their
// ports are below the ephemeral range, so no outgoing connection takes them while a process restarts.
//
// A listener on the first port of each block keeps other callers out, also those in other processes.
func Addresses(t *testing.T, n int) []string {
	t.Helper()
	const lowest, blocks, size = 10_000, 250, 20
	address := func(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
	for range 10 * blocks {
		first := lowest + rand.IntN(blocks)*size
		claim, err := net.Listen("tcp", address(first))
		if err != nil {
			continue
		}
		var free []string
		for port := first + 1; port < first+size && len(free) < n; port++ {
			if l, err := net.Listen("tcp", address(port)); err == nil && l.Close() == nil {
				free = append(free, address(port))
			}
		}
		if len(free) == n {
			t.Cleanup(func() { claim.Close() })
			return free
		}
		claim.Close()
	}
	t.Fatalf("found no %d free ports", n)
	return nil
}
