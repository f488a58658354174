package realclients

import (
	"testing"

	"shardstream/test/harness/cluster"
)

// site is three brokers and a gateway that verifies signatures.
type site struct {
	server
	*cluster.Cluster
}

// startCluster starts a cluster and waits until it is healthy.
func startCluster(t *testing.T) *site {
	t.Helper()
	c := cluster.New(t, program)
	c.Env, c.BrokerFlags = clientEnv(), cluster.SmallDisk
	c.AddFounders(cluster.Names(3)...)
	gateway := c.Add(cluster.Gateway, "gateway",
		"--request-timeout", "60s", "--transition-delay", "100ms", "--auth", "sigv4", "--credentials", writeKeys(t))
	cluster.Serve(t, c.Nodes()...)
	if _, err := c.AwaitStatus(t.Context(), cluster.Healthy); err != nil {
		t.Fatal(err)
	}
	return &site{server{endpoint: gateway.Endpoint(), admin: gateway.Admin}, c}
}

// killLeader kills the broker that leads the first shard of a stream.
func (s *site) killLeader(t *testing.T, stream string) {
	t.Helper()
	shards, err := s.Shards(t.Context(), stream)
	if err != nil || s.Named(shards[0].Leader) == nil {
		t.Fatalf("found no leader of %s: %+v, %v", stream, shards, err)
	}
	s.Named(shards[0].Leader).Kill(t)
}
