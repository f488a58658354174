package dns

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"
)

// attemptDelay is the head start of each address over the next one. Package net uses the same value.
const attemptDelay = 300 * time.Millisecond

// DialFunc has the signature of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Dialer returns a function that resolves names with System. The timeout starts after the lookup.
func Dialer(timeout time.Duration) DialFunc {
	return System.Wrap((&net.Dialer{Timeout: timeout}).DialContext)
}

// Wrap returns a function that resolves the host first, and passes only IP addresses to dial.
func (r *Resolver) Wrap(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil || !IsName(host) {
			return dial(ctx, network, address)
		}
		ips, err := r.Lookup(ctx, host)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		promoteOtherFamily(ips)
		return race(ctx, ips, func(ctx context.Context, ip string) (net.Conn, error) {
			return dial(ctx, network, net.JoinHostPort(ip, port))
		})
	}
}

// promoteOtherFamily gives the second place to the other IP version, because a network may drop all packets of one version.
func promoteOtherFamily(ips []string) {
	firstIsV6 := strings.Contains(ips[0], ":")
	if i := slices.IndexFunc(ips, func(ip string) bool { return strings.Contains(ip, ":") != firstIsV6 }); i > 1 {
		ips[1], ips[i] = ips[i], ips[1]
	}
}

// race returns the first connection to any of the addresses, or the error of the first address. It starts the next
// attempt after a failure or after attemptDelay, and returns when all attempts have ended.
func race(ctx context.Context, ips []string, dial func(ctx context.Context, ip string) (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan net.Conn) // nil after a failure
	errs := make([]error, len(ips))
	var winner net.Conn
	running := 0
	collect := func(conn net.Conn) {
		running--
		if conn != nil && winner != nil {
			_ = conn.Close()
		} else if conn != nil {
			winner = conn
			cancel()
		}
	}
	for i := 0; i < len(ips) && winner == nil; i++ {
		running++
		go func() {
			conn, err := dial(ctx, ips[i])
			errs[i] = err
			ended <- conn
		}()
		select {
		case conn := <-ended:
			collect(conn)
		case <-time.After(attemptDelay):
		}
	}
	for running > 0 {
		collect(<-ended)
	}
	if winner == nil {
		return nil, errs[0]
	}
	return winner, nil
}
