package servers

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/bench/client"
	"shardstream/internal/mtls"
	"shardstream/internal/wait"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/zones"
)

// natsConfig names each server after its address, so that the name of a leader is enough to dial it.
//
// With sync_interval always, NATS 2.15 also syncs each write to a consumer's raft log. It sends a
// message, and confirms an acknowledgement, only after that log has committed the event. Both
// systems therefore promise the same.
const natsConfig = `server_name: %[1]q
listen: %[2]s
http: %[3]s
jetstream { store_dir: %[5]q, sync_interval: always }
cluster { name: bench, listen: %[4]s, routes: [%[6]s]
%[7]s
}
%[8]s
`

// natsTLS returns the configuration that requires certificates from other servers and from clients.
func (s *Site) natsTLS() (routes, clients string) {
	if s == nil {
		return "", ""
	}
	common := fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q, verify: true, timeout: 10",
		s.CertFile(mtls.Broker), s.KeyFile(mtls.Broker), s.CAFile())
	return "tls { " + common + " }", "tls { " + common + ", handshake_first: true }"
}

// StartNATS starts three servers, and returns a connection to the first. The group closes the connection.
func (g *Group) StartNATS(ctx context.Context, program string) (*NATSConn, error) {
	const clientPort, httpPort, routePort = 0, 1, 2
	ports := []int{g.Ports(3), g.Ports(3), g.Ports(3)}
	address := func(server, port int) string { return g.Site.Address(zones.Of(server), ports[server]+port) }
	routes := ""
	for i := range ports {
		routes += "nats://" + address(i, routePort) + "\n"
	}
	routeTLS, clientTLS := g.Site.natsTLS()
	for i := range ports {
		dir := g.DataDir(i + 1)
		name := strings.ReplaceAll(address(i, clientPort), ".", "-") // a name can be part of a subject
		config := fmt.Appendf(nil, natsConfig, name, address(i, clientPort), address(i, httpPort), address(i, routePort),
			dir, routes, routeTLS, clientTLS)
		if err := os.WriteFile(dir+".conf", config, 0o600); err != nil {
			return nil, err
		}
		n := g.Add(cluster.Other, filepath.Base(dir), "-c", dir+".conf")
		n.Program = program
		n.ReadyURL = "http://" + address(i, httpPort) + "/healthz"
		g.Place(n, zones.Of(i))
	}
	if err := cluster.Up(ctx, g.Nodes()...); err != nil {
		return nil, err
	}
	c, err := g.Site.DialNATS(0, address(0, clientPort))
	if err == nil {
		g.Cleanup(c.Close)
	}
	return c, err
}

// NATSConn speaks the NATS protocol directly. Like package client, it leaves most of the processor
// time to the servers. All answers arrive at one inbox.
type NATSConn struct {
	Body  []byte // of the message that Next read last
	conn  net.Conn
	in    *bufio.Reader
	out   []byte
	inbox string
}

// DialNATS connects to a server of a group without a site.
func DialNATS(address string) (*NATSConn, error) { return (*Site)(nil).DialNATS(0, address) }

// DialNATS connects from a zone to a server.
func (s *Site) DialNATS(from zones.Zone, address string) (*NATSConn, error) {
	conn, err := s.Dial(from, address)
	if err != nil {
		return nil, err
	}
	c := &NATSConn{conn: conn, in: bufio.NewReaderSize(conn, 16<<10), inbox: fmt.Sprintf("_INBOX.%x", rand.Uint64())}
	c.out = fmt.Appendf(nil, "CONNECT %s\r\nSUB %s 1\r\n", `{"verbose":false,"pedantic":false,"headers":true,"no_responders":true}`, c.inbox)
	return c, nil
}

func (c *NATSConn) Close() { _ = c.conn.Close() }

// Subscribe buffers a subscription to a further subject, which Next sends.
func (c *NATSConn) Subscribe(subject string) { c.out = fmt.Appendf(c.out, "SUB %s %[1]s\r\n", subject) }

// Publish buffers a message, which Next sends.
func (c *NATSConn) Publish(subject string, data []byte) {
	c.out = fmt.Appendf(c.out, "PUB %s %s %d\r\n", subject, c.inbox, len(data))
	c.out = append(append(c.out, data...), "\r\n"...)
}

var ErrPullExpired = errors.New("NATS: the pull has expired")

// Next sends what was published, reads one message into c.Body, and returns its reply subject.
func (c *NATSConn) Next() (reply string, err error) {
	for {
		if len(c.out) > 0 || c.in.Buffered() == 0 {
			_ = c.conn.SetDeadline(time.Now().Add(client.Timeout)) // if this fails, the I/O fails too
		}
		if len(c.out) > 0 {
			if _, err := c.conn.Write(c.out); err != nil {
				return "", err
			}
			c.out = c.out[:0]
		}
		line, err := c.in.ReadString('\n')
		if err != nil {
			return "", err
		}
		switch f := strings.Fields(line); f[0] {
		case "PING":
			c.out = append(c.out, "PONG\r\n"...)
		case "-ERR":
			return "", fmt.Errorf("NATS: %q", line)
		case "MSG", "HMSG": // subject, subscription, [reply], [header size], size
			size, _ := strconv.Atoi(f[len(f)-1])
			c.Body = append(c.Body[:0], make([]byte, size+len("\r\n"))...)
			if _, err := io.ReadFull(c.in, c.Body); err != nil || f[0] == "MSG" {
				return f[3], err
			}
			// Only status messages have headers here.
			if bytes.HasPrefix(c.Body, []byte("NATS/1.0 408")) || bytes.HasPrefix(c.Body, []byte("NATS/1.0 404")) {
				return "", ErrPullExpired
			}
			return "", fmt.Errorf("NATS: %q", c.Body)
		}
	}
}

// Confirm waits for n answers that report no error.
func (c *NATSConn) Confirm(n int) error {
	for range n {
		if _, err := c.Next(); err != nil {
			return err
		}
		if bytes.Contains(c.Body, []byte(`"error":`)) {
			return fmt.Errorf("NATS: %s", c.Body)
		}
	}
	return nil
}

// Create makes a stream or a consumer, and returns its leader's address. It retries, because a new cluster
// does not know all its servers at once, and drops requests during an election.
func (c *NATSConn) Create(ctx context.Context, api, request string) (leader string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*client.Timeout)
	defer cancel()
	for range 50 {
		c.Publish("$JS.API."+api, []byte(request))
		if err = c.Confirm(1); err == nil {
			var out struct{ Cluster struct{ Leader string } }
			err = json.Unmarshal(c.Body, &out)
			return strings.ReplaceAll(out.Cluster.Leader, "-", "."), err
		}
		if wait.For(ctx, 200*time.Millisecond) != nil {
			break
		}
	}
	return "", err
}
