package proctest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// ReservePorts reserves n consecutive loopback ports, at most 63, for TCP and UDP. They are below the
// ephemeral range, so no outgoing connection takes them while a process restarts.
//
// A UDP socket on the first port of each block keeps other callers out, also those in other processes, and playgrounds.
func ReservePorts(n int) (first int, release func(), err error) {
	const lowest, blocks, size = 10_000, 350, 64
	for _, block := range rand.Perm(blocks) {
		first = lowest + block*size + 1
		guard, err := net.ListenPacket("udp", Loopback(first-1))
		if err != nil {
			continue
		}
		if n < size && allFree(first, n) {
			return first, func() { guard.Close() }, nil
		}
		guard.Close()
	}
	return 0, func() {}, fmt.Errorf("found no %d free ports", n)
}

func allFree(first, n int) bool {
	for port := first; port < first+n; port++ {
		if tcp, err := net.Listen("tcp", Loopback(port)); err != nil || tcp.Close() != nil {
			return false
		}
		if udp, err := net.ListenPacket("udp", Loopback(port)); err != nil || udp.Close() != nil {
			return false
		}
	}
	return true
}

// Loopback returns the address of a port on 127.0.0.1.
func Loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// Addresses returns n loopback addresses that stay reserved until the test ends.
func Addresses(t testing.TB, n int) (free []string) {
	t.Helper()
	first, release, err := ReservePorts(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	for i := range n {
		free = append(free, Loopback(first+i))
	}
	return free
}
