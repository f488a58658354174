// Package kafka runs a cluster of Apache Kafka for the benchmarks, and connects franz-go clients to it.
package kafka

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"shardstream/test/bench/servers"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/zones"
)

const brokers = 3

// config keeps Kafka's defaults, except that the files of a deleted topic go at once, and idle connections stay open.
const config = `process.roles=broker,controller
node.id=%d
listeners=BROKER://%s,CONTROLLER://%s
inter.broker.listener.name=BROKER
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
log.dirs=%s
min.insync.replicas=2
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=200
connections.max.idle.ms=86400000
`

// javaFlags are the flags for memory and speed of Kafka's start script. The last one keeps the threads that CompilerTime reads.
var javaFlags = strings.Fields("-Xms1G -Xmx1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 " +
	"-XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15 -XX:-UseDynamicNumberOfCompilerThreads")

// Cluster is three KRaft nodes on loopback. Each is a broker and a controller.
type Cluster struct {
	*servers.Group
	addresses [brokers]string // by node id
	admin     *kadm.Client    // stays connected, because TLS handshakes keep Java's compiler busy
	topics    int
}

// Start starts a cluster from a folder of jars. It takes over g, an empty group for the program java.
// The caller must close the cluster.
func Start(ctx context.Context, jars string, g *servers.Group) (*Cluster, error) {
	c := &Cluster{Group: g}
	if err := c.start(ctx, jars); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context, jars string) error {
	listeners, err := c.prepareListeners()
	if err != nil {
		return err
	}
	port := c.Ports(2 * brokers)
	var controllers, voters [brokers]string
	for id := range brokers {
		c.addresses[id] = c.Site.Address(zones.Of(id), port+id)
		controllers[id] = c.Site.Address(zones.Of(id), port+brokers+id)
		voters[id] = fmt.Sprint(id, "@", controllers[id])
	}
	common := []string{"-cp", filepath.Join(jars, "*"), "-Djava.io.tmpdir=" + c.Dir, "-Djava.net.preferIPv4Stack=true", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"}
	for id := range brokers {
		dir := c.DataDir(id + 1)
		file := dir + ".properties"
		properties := fmt.Appendf([]byte(listeners), config, id, c.addresses[id], controllers[id], strings.Join(voters[:], ","), dir)
		if err := os.WriteFile(file, properties, 0o600); err != nil {
			return err
		}
		format := []string{"-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "--cluster-id", "c2hhcmRzdHJlYW1iZW5jaA", "--config", file}
		if _, err := c.Run(ctx, slices.Concat(common, format)...); err != nil {
			return fmt.Errorf("formatting Kafka's storage: %w", err)
		}
		n := c.Add(cluster.Other, filepath.Base(dir), slices.Concat(javaFlags, common, []string{"kafka.Kafka", file})...)
		c.Place(n, zones.Of(id))
		if err := n.Launch(); err != nil {
			return err
		}
	}
	client, err := c.Connect(0)
	if err != nil {
		return err
	}
	c.Cleanup(client.Close)
	c.admin = kadm.NewClient(client)
	return c.await(ctx, func(ctx context.Context) error {
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client) // kadm would return a cached response
		if err == nil && len(metadata.Brokers) < brokers {
			err = fmt.Errorf("the cluster has %d of %d brokers", len(metadata.Brokers), brokers)
		}
		return err
	})
}

// Connect returns a client in a zone, which the caller must close.
func (c *Cluster) Connect(zone zones.Zone, options ...kgo.Opt) (*kgo.Client, error) {
	dial := func(_ context.Context, _, address string) (net.Conn, error) {
		conn, err := c.Site.Dial(zone, address)
		if err != nil {
			return nil, err
		}
		_ = conn.SetDeadline(time.Time{}) // franz-go sets its own deadlines
		return conn, nil
	}
	common := []kgo.Opt{kgo.SeedBrokers(c.addresses[zone]), kgo.Dialer(dial), kgo.ConnIdleTimeout(15 * time.Minute)}
	return kgo.NewClient(append(common, options...)...)
}

// await waits until check passes or a broker exits.
func (c *Cluster) await(ctx context.Context, check func(context.Context) error) error {
	return cluster.Poll(ctx, cluster.CommandPause, func(ctx context.Context) error {
		for _, n := range c.Nodes() {
			if err := n.Err(); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrFinal, err)
			}
		}
		return check(ctx)
	})
}

// Close kills the brokers, because the last one would wait for a quorum. It removes their data.
func (c *Cluster) Close() {
	c.Kill()
	c.Group.Close()
}
