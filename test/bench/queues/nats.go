package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/test/bench/servers"
)

func natsCluster(ctx context.Context, s *deployment) (bench.Queue, error) {
	c, err := s.StartNATS(ctx, *natsServer)
	if err != nil {
		return nil, err
	}
	streamLeader, err := c.Create(ctx, "STREAM.CREATE.work", `{"name":"work","retention":"workqueue","storage":"file","num_replicas":3}`)
	if err != nil {
		return nil, err
	}
	// Other servers refuse puts until they hear that the leader listens for them.
	if c, err = servers.DialNATS(streamLeader); err != nil {
		return nil, err
	}
	s.Cleanup(c.Close)
	// The default limits, 1,000 pending messages and 512 waiting pulls, would hold NATS back.
	leader, err := c.Create(ctx, "CONSUMER.CREATE.work.workers",
		`{"stream_name":"work","config":{"durable_name":"workers","ack_policy":"explicit","max_ack_pending":120000,"max_waiting":20000}}`)
	return &natsQueue{c, leader}, err
}

type natsQueue struct {
	producer *servers.NATSConn
	leader   string // of the consumer; workers connect to it, which saves them a hop
}

func (q *natsQueue) Put(_ context.Context, first, n int) error {
	data := make([]byte, recordSize)
	for i := range n {
		client.Fill(data, uint64(first+i))
		binary.BigEndian.PutUint64(data, uint64(first+i))
		q.producer.Publish("work", data)
	}
	return q.producer.Confirm(n)
}

func (q *natsQueue) NewWorker(context.Context) (bench.Worker, error) {
	c, err := servers.DialNATS(q.leader)
	return &natsWorker{NATSConn: c}, err
}

type natsWorker struct {
	*servers.NATSConn
	replies []string // the subjects that acknowledge the received messages
}

func (c *natsWorker) Receive(_ context.Context, limit int, wait time.Duration) ([]int, error) {
	c.Publish("$JS.API.CONSUMER.MSG.NEXT.work.workers", fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, limit, wait))
	numbers := make([]int, 0, limit)
	c.replies = c.replies[:0]
	for range limit {
		reply, err := c.Next()
		if errors.Is(err, servers.ErrPullExpired) {
			break
		} else if err != nil {
			return nil, err
		}
		numbers, c.replies = append(numbers, int(binary.BigEndian.Uint64(c.Body))), append(c.replies, reply)
	}
	return numbers, nil
}

// Acknowledge sends all acknowledgements in one write, so that they take one round trip as ours do.
func (c *natsWorker) Acknowledge(context.Context) error {
	for _, reply := range c.replies {
		c.Publish(reply, []byte("+ACK"))
	}
	return c.Confirm(len(c.replies))
}
