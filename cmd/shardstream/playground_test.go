package main

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

func TestPlaygroundRefusesPortsInUse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	free, release, err := proctest.ReservePorts(20)
	must(t, err)
	defer release()
	for _, c := range []struct {
		args []string
		want string
	}{
		// The port is the node's first, because other programs may use its neighbours.
		{[]string{"--base-port", strconv.Itoa(port - 10), "--gateway-listen", ""}, "port in use: 127.0.0.1:" + strconv.Itoa(port)},
		{
			[]string{"--base-port", strconv.Itoa(free), "--gateway-listen", l.Addr().String()},
			"--gateway-listen " + l.Addr().String() + ": another process listens",
		},
	} {
		code, _, errs := runCLI(t, "", append([]string{"playground", "--dir", t.TempDir(), "--nodes", "1"}, c.args...)...)
		if code != exitFailure || strings.Count(errs, "\n") != 1 || !strings.Contains(errs, c.want) {
			t.Errorf("%v: status %d, stderr %q", c.args, code, errs)
		}
	}
}
