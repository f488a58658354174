package main

import (
	"bufio"
	"context"
	"encoding/binary"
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

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/wait"
)

// natsConfig names each server after its address, so that the name of a leader is enough to dial it.
//
// With sync_interval always, NATS 2.15 also syncs each write to a consumer's raft log. It sends a
// message, and confirms an acknowledgement, only after that log has committed the event. Both
// systems therefore promise the same.
const natsConfig = `server_name: "localhost:%[1]d"
listen: 127.0.0.1:%[1]d
http: 127.0.0.1:%[2]d
jetstream { store_dir: %[4]q, sync_interval: always }
cluster { name: bench, listen: 127.0.0.1:%[3]d, routes: [%[5]s] }
`

func natsCluster(ctx context.Context, s *servers) (bench.Queue, error) {
	ports := []int{*basePort + 10, *basePort + 20, *basePort + 30}
	routes := ""
	for _, port := range ports {
		routes += fmt.Sprintf("nats://127.0.0.1:%d\n", port+2)
	}
	for _, port := range ports {
		dir := filepath.Join(s.dir, fmt.Sprint("nats-", port))
		if err := os.WriteFile(dir+".conf", fmt.Appendf(nil, natsConfig, port, port+1, port+2, dir, routes), 0o600); err != nil {
			return nil, err
		}
		if err := s.start(fmt.Sprintf("http://127.0.0.1:%d/healthz", port+1), *natsServer, "-c", dir+".conf"); err != nil {
			return nil, err
		}
	}
	if err := s.await(ctx); err != nil {
		return nil, err
	}
	c, err := dialNATS(fmt.Sprint("127.0.0.1:", ports[0]))
	if err != nil {
		return nil, err
	}
	streamLeader, err := c.create(ctx, "STREAM.CREATE.work", `{"name":"work","retention":"workqueue","storage":"file","num_replicas":3}`)
	if c.Close(); err != nil {
		return nil, err
	}
	// Other servers refuse puts until they hear that the leader listens for them.
	if c, err = dialNATS(streamLeader); err != nil {
		return nil, err
	}
	s.disconnect = c.Close
	// The default limits, 1,000 pending messages and 512 waiting pulls, would hold NATS back.
	leader, err := c.create(ctx, "CONSUMER.CREATE.work.workers",
		`{"stream_name":"work","config":{"durable_name":"workers","ack_policy":"explicit","max_ack_pending":120000,"max_waiting":20000}}`)
	return &natsQueue{c, leader}, err
}

type natsQueue struct {
	producer *natsConn
	leader   string // of the consumer; workers connect to it, which saves them a hop
}

func (q *natsQueue) Put(_ context.Context, first, n int) error {
	data := make([]byte, recordSize)
	for i := range n {
		binary.BigEndian.PutUint64(data, uint64(first+i))
		q.producer.publish("work", data)
	}
	return q.producer.confirm(n)
}

func (q *natsQueue) NewWorker(context.Context) (bench.Worker, error) { return dialNATS(q.leader) }

// natsConn speaks the NATS protocol directly. Like package client, it leaves most of the processor
// time to the servers. All answers arrive at one inbox.
type natsConn struct {
	conn      net.Conn
	in        *bufio.Reader
	out, body []byte
	inbox     string
	replies   []string // the subjects that acknowledge the received messages
}

func dialNATS(address string) (*natsConn, error) {
	conn, err := net.DialTimeout("tcp4", address, client.Timeout)
	if err != nil {
		return nil, err
	}
	c := &natsConn{conn: conn, in: bufio.NewReaderSize(conn, 16<<10), inbox: fmt.Sprintf("_INBOX.%x", rand.Uint64())}
	c.out = fmt.Appendf(nil, "CONNECT %s\r\nSUB %s 1\r\n", `{"verbose":false,"pedantic":false,"headers":true,"no_responders":true}`, c.inbox)
	return c, nil
}

func (c *natsConn) Close() { _ = c.conn.Close() }

func (c *natsConn) publish(subject string, data []byte) {
	c.out = fmt.Appendf(c.out, "PUB %s %s %d\r\n%s\r\n", subject, c.inbox, len(data), data)
}

var errPullExpired = errors.New("NATS: the pull has expired")

// next sends what was published, reads one message into c.body, and returns its reply subject.
func (c *natsConn) next() (reply string, err error) {
	for {
		if len(c.out) > 0 {
			_ = c.conn.SetDeadline(time.Now().Add(client.Timeout)) // if this fails, the write fails too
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
			c.body = append(c.body[:0], make([]byte, size+len("\r\n"))...)
			if _, err := io.ReadFull(c.in, c.body); err != nil || f[0] == "MSG" {
				return f[3], err
			}
			// Only status messages have headers here.
			if strings.HasPrefix(string(c.body), "NATS/1.0 408") {
				return "", errPullExpired
			}
			return "", fmt.Errorf("NATS: %q", c.body)
		}
	}
}

// confirm waits for n answers that report no error.
func (c *natsConn) confirm(n int) error {
	for range n {
		if _, err := c.next(); err != nil {
			return err
		}
		if strings.Contains(string(c.body), `"error":`) {
			return fmt.Errorf("NATS: %s", c.body)
		}
	}
	return nil
}

// create makes a stream or a consumer, and returns its leader. It retries, because a new cluster
// does not know all its servers at once.
func (c *natsConn) create(ctx context.Context, api, request string) (leader string, err error) {
	for range 50 {
		c.publish("$JS.API."+api, []byte(request))
		if err = c.confirm(1); err == nil {
			var out struct{ Cluster struct{ Leader string } }
			err = json.Unmarshal(c.body, &out)
			return out.Cluster.Leader, err
		}
		if errors.Is(err, os.ErrDeadlineExceeded) || wait.For(ctx, 200*time.Millisecond) != nil {
			break
		}
	}
	return "", err
}

func (c *natsConn) Receive(_ context.Context, limit int, wait time.Duration) ([]int, error) {
	c.publish("$JS.API.CONSUMER.MSG.NEXT.work.workers", fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, limit, wait))
	numbers := make([]int, 0, limit)
	c.replies = c.replies[:0]
	for range limit {
		reply, err := c.next()
		if errors.Is(err, errPullExpired) {
			break
		} else if err != nil {
			return nil, err
		}
		numbers, c.replies = append(numbers, int(binary.BigEndian.Uint64(c.body))), append(c.replies, reply)
	}
	return numbers, nil
}

// Acknowledge sends all acknowledgements in one write, so that they take one round trip as ours do.
func (c *natsConn) Acknowledge(context.Context) error {
	for _, reply := range c.replies {
		c.publish(reply, []byte("+ACK"))
	}
	return c.confirm(len(c.replies))
}
