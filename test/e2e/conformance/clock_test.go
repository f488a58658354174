package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker"
	"shardstream/gateway"
	pb "shardstream/proto/shardstream/v1"
)

// Rows that need minutes or days to pass run on an in-process node, whose gateway clock they advance.

// ahead is the offset of the clocked node's gateway clock from real time, in nanoseconds.
var ahead atomic.Int64

// stoppedAt replaces real time in that clock, unless it is nil. A row with a margin of seconds sets it.
var stoppedAt atomic.Pointer[time.Time]

func clockedNow() time.Time {
	return cmp.Or(stoppedAt.Load(), new(time.Now())).Add(time.Duration(ahead.Load()))
}

// timeless is a cluster that does not report its time, like older releases.
type timeless struct{ pb.ClusterClient }

func (c timeless) WatchMetadata(ctx context.Context, in *pb.WatchMetadataRequest, o ...grpc.CallOption) (grpc.ServerStreamingClient[pb.MetadataEvent], error) {
	w, err := c.ClusterClient.WatchMetadata(ctx, in, o...)
	return timelessWatch{w}, err
}

type timelessWatch struct {
	grpc.ServerStreamingClient[pb.MetadataEvent]
}

func (w timelessWatch) Recv() (*pb.MetadataEvent, error) {
	e, err := w.ServerStreamingClient.Recv()
	if err == nil {
		e.ClusterMs = 0
	}
	return e, err
}

// forward advances the clock until the end of the row.
func (c *caller) forward(d time.Duration) {
	ahead.Add(int64(d))
	c.Cleanup(func() { ahead.Store(0) })
}

var (
	clocked = &node{name: "clocked", run: func(dir string) (string, func(), error) {
		return runClocked(dir, func(c pb.ClusterClient) gateway.Config {
			return gateway.Config{Cluster: timeless{c}, TransitionDelay: time.Millisecond, Now: clockedNow}
		})
	}}
	// The gateways of these nodes have wrong clocks, which clients must not notice.
	slowClock = &node{name: "slow clock", run: wrongClock(-20 * time.Second)}
	fastClock = &node{name: "fast clock", run: wrongClock(10 * 24 * time.Hour)}
)

func wrongClock(by time.Duration) func(string) (string, func(), error) {
	return func(dir string) (string, func(), error) {
		return runClocked(dir, func(c pb.ClusterClient) gateway.Config {
			return gateway.Config{Cluster: c, Now: func() time.Time { return time.Now().Add(by) }}
		})
	}
}

// runClocked starts a broker and a gateway, which serve until stop is called. config returns the
// gateway's settings.
func runClocked(dir string, config func(pb.ClusterClient) gateway.Config) (endpoint string, stop func(), err error) {
	grpc, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	api, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, errors.Join(err, grpc.Close())
	}
	b, err := broker.Open(context.Background(), broker.Config{DataDir: filepath.Join(dir, "data"), Lone: true, GRPCListener: grpc})
	if err != nil {
		return "", nil, errors.Join(err, api.Close(), grpc.Close())
	}
	cfg := config(b.Cluster())
	cfg.Data = func(string, string) (pb.DataClient, error) { return b.Data(), nil }
	g, err := gateway.New(cfg, nil)
	if err != nil {
		return "", nil, errors.Join(err, b.Close(context.Background()), api.Close())
	}
	served := make(chan struct{})
	go func() { // ends after Shutdown
		defer close(served)
		_ = g.Serve(api, nil) // if Serve fails, the rows fail too
	}()
	return "http://" + api.Addr().String(), func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = g.Shutdown(ctx) // an error does not matter after the test
		<-served
		_ = b.Close(ctx)
	}, nil
}

// clockRows run one at a time, because they share the clock.
var clockRows = []row{
	{"5.2 iterator/expires after 300 seconds", func(c *caller) {
		c.create(1)
		first := c.iterator("0", "LATEST")
		c.forward(200 * time.Second)
		next := c.read(first)["NextShardIterator"].(string)
		c.forward(101 * time.Second)
		const when = `[A-Z][a-z]{2} [A-Z][a-z]{2} \d{2} \d{2}:\d{2}:\d{2} UTC \d{4}`
		c.refusedLike("GetRecords", m{"ShardIterator": first}, expiredIterator, fmt.Sprintf(
			`Iterator expired\. The iterator was created at time %s while right now it is %s which is further in the future than the tolerated delay of 300000 milliseconds\.`, when, when))
		c.read(next) // this iterator was created later
	}},
	{"3.1 tokens/expire after 300 seconds", func(c *caller) {
		c.create(2)
		c.s += "-b"
		c.create(2)
		c.ok("RegisterStreamConsumer", m{"StreamARN": "<ARN>", "ConsumerName": "a"})
		c.ok("RegisterStreamConsumer", m{"StreamARN": "<ARN>", "ConsumerName": "b"})
		stoppedAt.Store(new(time.Now()))
		defer stoppedAt.Store(nil)
		shards := c.ok("ListShards", m{"StreamName": "<S>", "MaxResults": 1})["NextToken"]
		streams := c.ok("ListStreams", m{"Limit": 1})["NextToken"]
		consumers := c.ok("ListStreamConsumers", m{"StreamARN": "<ARN>", "MaxResults": 1})["NextToken"]
		c.forward(299 * time.Second)
		c.ok("ListShards", m{"NextToken": shards})
		c.ok("ListStreams", m{"NextToken": streams})
		c.ok("ListStreamConsumers", m{"StreamARN": "<ARN>", "NextToken": consumers})
		c.forward(2 * time.Second)
		const expired = "The specified NextToken has expired."
		c.refused("ListShards", m{"NextToken": shards}, expiredToken, expired)
		c.refused("ListStreams", m{"NextToken": streams}, expiredToken, expired)
		c.refused("ListStreamConsumers", m{"StreamARN": "<ARN>", "NextToken": consumers}, expiredToken, expired)
	}},
	{"3.3 account settings/the end of a commitment", func(c *caller) {
		c.ok("UpdateAccountSettings", commitment("ENABLED"))
		c.gives("UpdateAccountSettings", commitment("DISABLED"), m{"MinimumThroughputBillingCommitment": some{"Status": "ENABLED_UNTIL_EARLIEST_ALLOWED_END"}})
		c.forward(25 * time.Hour)
		c.gives("DescribeAccountSettings", m{}, committed(m{"Status": "DISABLED", "StartedAt": aTime, "EndedAt": aTime}))
	}},
}
