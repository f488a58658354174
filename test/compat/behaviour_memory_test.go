package compat

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	memoryLimit   = "GOMEMLIMIT=217MiB" // as the Helm chart sets it for 256Mi
	clients       = 1250                // their connections need a fraction of the limit
	clientsAtOnce = 50

	// hangTimeout ends the wait for a server that accepts no more connections. It must be below the server's idle
	// timeout, which would make room.
	hangTimeout = 30 * time.Second
)

// runWithMemoryLimit gives a single node a load that fits into its memory limit. A gateway manages its connections
// differently with and without authentication.
func (tr *trial) runWithMemoryLimit() {
	tr.setenv(memoryLimit)
	tr.start(tr.t, tr.program())
	tr.connectClients("with authentication")
	tr.stop(tr.t, syscall.SIGTERM)

	tr.writeFile("config.yaml", "disk-reserve: 67108864\n")
	tr.start(tr.t, tr.program())
	tr.connectClients("without authentication")
}

// connectClients observes how many clients get a response on a new connection, and another one on the same connection.
func (tr *trial) connectClients(variant string) {
	var conns []net.Conn
	served := 0
	for len(conns) < clients && served == len(conns) {
		for range clientsAtOnce {
			conn, err := net.Dial("tcp", strings.TrimPrefix(tr.Endpoint(), "http://"))
			must(tr.t, err)
			defer conn.Close()
			conns = append(conns, conn)
		}
		served += tr.countResponses(conns[served:])
	}
	connected := 0
	for group := range slices.Chunk(conns[:served], clientsAtOnce) {
		connected += tr.countResponses(group)
	}
	input := fmt.Sprintf("%d clients %s, %s", clients, variant, memoryLimit)
	tr.note("memory: keep-alive connections", input, fmt.Sprint(served, " served"), fmt.Sprint(connected, " still connected"))
}

// countResponses sends a request on each connection, and counts the successes. The request needs neither a broker nor a disk.
func (tr *trial) countResponses(conns []net.Conn) (count int) {
	for _, conn := range conns {
		request, err := tr.callerIdentity().build(tr.t)
		must(tr.t, err)
		must(tr.t, conn.SetDeadline(time.Now().Add(hangTimeout)))
		_ = request.Write(conn) // on a closed connection, the read fails too
	}
	for _, conn := range conns {
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			continue
		}
		_, err = io.Copy(io.Discard, response.Body)
		response.Body.Close()
		if err == nil && response.StatusCode == http.StatusOK {
			count++
		}
	}
	return count
}
