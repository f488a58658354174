package values

import (
	"net"
	"net/netip"
	"strings"
)

// BrokerAddress is like Address, but a host without a port gets the default gRPC port of brokers.
func BrokerAddress(s string) (hostPort string, err error) {
	const port = "7070"
	s = strings.TrimSpace(s)
	ip, err := netip.ParseAddr(strings.Trim(s, "[]"))
	switch {
	case err == nil && strings.HasPrefix(s, "["): // without brackets, ::1:7070 would be ambiguous
		s = net.JoinHostPort(ip.String(), port)
	case s != "" && !isDigits(s) && !strings.ContainsAny(s, ":;"):
		s += ":" + port
	}
	return Address(s, port)
}
