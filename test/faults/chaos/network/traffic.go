//go:build linux

package network

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// Traffic counts what the hosts' programs have sent: UDP packets, and TCP segments with data.
type Traffic struct{ Messages, Bytes int64 }

// Traffic returns the counts since the network's start.
func (n *Network) Traffic() Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.traffic
}

// count adds an Ethernet frame. The hosts send no IP options.
func (t *Traffic) count(frame []byte) {
	const ipHeader, udpHeader, tcpOffsetAt = 20, 8, 12
	packet := frame[14:]
	if binary.BigEndian.Uint16(frame[12:]) != unix.ETH_P_IP || len(packet) < ipHeader+udpHeader {
		return
	}
	segment, header := packet[ipHeader:], udpHeader
	if packet[9] == unix.IPPROTO_TCP && len(segment) > tcpOffsetAt {
		header = int(segment[tcpOffsetAt]>>4) * 4
	} else if packet[9] != unix.IPPROTO_UDP {
		return
	}
	if data := len(segment) - header; data > 0 {
		t.Messages++
		t.Bytes += int64(data)
	}
}
