package playground

import "testing"

func TestFreePortsAreReservedForAllNodes(t *testing.T) {
	for _, nodes := range []int{3, 6, 7, 50} {
		c := &Config{Nodes: nodes}
		release, err := c.ReservePorts()
		if err != nil {
			t.Fatal(err)
		}
		lastPort := c.BasePort + 10*nodes + 3
		for base := c.BasePort; base-1 <= lastPort; base += blockSize {
			releaseOther, isHeld := holdBlockOf(base)
			releaseOther()
			if isHeld {
				t.Errorf("%d nodes use the ports %d to %d, but another playground can begin at %d", nodes, c.BasePort, lastPort, base)
			}
		}
		if err := c.checkPorts(); err != nil {
			t.Errorf("the reservation for %d nodes is in their way: %v", nodes, err)
		}
		release()
	}
}
