package proctest

import (
	"net"
	"testing"
)

func TestPortsAreReservedForTCPAndUDP(t *testing.T) {
	first, release, err := ReservePorts(2)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	for range 1000 {
		other, release, _ := ReservePorts(0)
		if release(); other == first {
			t.Fatalf("port %d is reserved twice", first)
		}
	}
	udp, err := net.ListenPacket("udp", Loopback(first+1))
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	if allFree(first, 2) {
		t.Error("a port that is in use for UDP counts as free")
	}
}
