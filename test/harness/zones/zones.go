// Package zones simulates the latency between three availability zones on one machine, for benchmarks.
//
// Each zone is a loopback address in a private network namespace. The kernel holds each packet between two zones in
// a netfilter queue, and a real-time process releases it when it is due. No payload is copied, and packets within
// a zone skip the queue. Bandwidth is unlimited. The package needs Linux, root, ip, iptables and setpriv.
//
// To cut or narrow links, use test/faults/chaos/network, which copies each frame and so needs more CPU.
package zones

import (
	"cmp"
	"fmt"
	"net"
	"os/exec"
	"time"
)

// Count is the number of zones.
const Count = 3

// A Zone is a number from 0 to Count-1.
type Zone int

// Of returns the zone of the i-th of several servers or clients that are spread evenly.
func Of(i int) Zone { return Zone(i % Count) }

// String returns the zone's name.
func (z Zone) String() string { return fmt.Sprint("zone-", int(z)+1) }

// Host returns the IP address on which the zone's servers must listen.
func (z Zone) Host() string { return fmt.Sprint("127.0.1.", int(z)+1) }

// groupID identifies the sockets of the zone's processes, which do not choose their source address.
func (z Zone) groupID() uint32 { return 61000 + uint32(z) }

// Assign makes the connections of a command originate in the zone. Call it before the command starts.
func (z Zone) Assign(cmd *exec.Cmd) {
	// A wrapper leaves SysProcAttr to the code that starts the command.
	wrapper := exec.Command("setpriv", "--regid", fmt.Sprint(z.groupID()), "--keep-groups", "--pdeathsig", "keep", "--", cmd.Path)
	cmd.Path = wrapper.Path
	cmd.Args = append(wrapper.Args, cmd.Args[1:]...)
	cmd.Err = cmp.Or(cmd.Err, wrapper.Err)
}

// Dial opens a TCP connection from the zone. The caller's other connections reach all zones without delay.
func (z Zone) Dial(address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: 30 * time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(z.Host())}}
	return dialer.Dial("tcp4", address)
}
