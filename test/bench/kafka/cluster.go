// Package kafka runs Apache Kafka for the benchmarks, and has a producer for it. The producer speaks
// the protocol directly, so that it leaves most of the processor time to the servers. It never retries.
package kafka

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"shardstream/test/bench/servers"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

const brokers = 3

// config keeps Kafka's defaults, except that the files of a deleted topic go at once.
const config = `process.roles=broker,controller
node.id=%d
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
log.dirs=%s
min.insync.replicas=2
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=200
`

// javaFlags are the flags for memory and speed of Kafka's start script.
var javaFlags = strings.Fields("-Xms1G -Xmx1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 " +
	"-XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15")

// Cluster is three KRaft nodes on loopback. Each is a broker and a controller.
type Cluster struct {
	*servers.Group
	addresses [brokers]string // by node id
	topics    int
}

// Start starts a cluster from a folder of jars. The caller must close it.
func Start(ctx context.Context, jars string) (*Cluster, error) {
	g, err := servers.NewGroup("java")
	if err != nil {
		return nil, err
	}
	c := &Cluster{Group: g}
	if err := c.start(ctx, jars); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context, jars string) error {
	port := c.Ports(2 * brokers)
	var controllers, voters [brokers]string
	for id := range brokers {
		c.addresses[id], controllers[id] = proctest.Loopback(port+id), proctest.Loopback(port+brokers+id)
		voters[id] = fmt.Sprint(id, "@", controllers[id])
	}
	common := []string{"-cp", filepath.Join(jars, "*"), "-Djava.io.tmpdir=" + c.Dir, "-Djava.net.preferIPv4Stack=true", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"}
	for id := range brokers {
		dir := c.DataDir(id)
		file := dir + ".properties"
		if err := os.WriteFile(file, fmt.Appendf(nil, config, id, c.addresses[id], controllers[id], strings.Join(voters[:], ","), dir), 0o600); err != nil {
			return err
		}
		format := []string{"-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "--cluster-id", "c2hhcmRzdHJlYW1iZW5jaA", "--config", file}
		if _, err := c.Run(ctx, slices.Concat(common, format)...); err != nil {
			return fmt.Errorf("formatting Kafka's storage: %w", err)
		}
		if err := c.Add(cluster.Other, filepath.Base(dir), slices.Concat(javaFlags, common, []string{"kafka.Kafka", file})...).Launch(); err != nil {
			return err
		}
	}
	return c.await(ctx, func(id int) error {
		_, err := c.call(id, apiVersions, nil) // a broker answers only after the controller has unfenced it
		return err
	})
}

// await waits until check passes for each broker.
func (c *Cluster) await(ctx context.Context, check func(id int) error) error {
	return cluster.Poll(ctx, cluster.CommandPause, func(context.Context) error {
		for id, n := range c.Nodes() {
			if err := n.Err(); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrFinal, err)
			}
			if err := check(id); err != nil {
				return err
			}
		}
		return nil
	})
}

// call makes a call that is not measured.
func (c *Cluster) call(id int, a api, body message) (*answer, error) {
	conn, err := dial(c.addresses[id])
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.send(a, body); err != nil {
		return nil, err
	}
	return conn.receive()
}

// Close kills the brokers, because the last one would wait for a majority. It removes their data.
func (c *Cluster) Close() {
	for _, n := range c.Nodes() {
		n.End()
	}
	c.Group.Close()
}
