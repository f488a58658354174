package realclients

import (
	"testing"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/site"
)

// replicatedServer is three brokers and a gateway that verifies signatures.
type replicatedServer struct {
	server
	*site.Site
}

// startCluster starts a cluster and waits until it is healthy.
func startCluster(t *testing.T) *replicatedServer {
	t.Helper()
	s := site.New(t, program, site.Key{ID: accessKey, Secret: secretKey})
	s.AddFounders(cluster.Names(3)...)
	s.Gateway = s.Add(cluster.Gateway, "gateway",
		"--request-timeout", "60s", "--transition-delay", "100ms", "--auth", "sigv4", "--credentials", writeKeys(t))
	s.StartAll()
	s.AwaitHealthy()
	return &replicatedServer{server{endpoint: s.Endpoint(), admin: s.Gateway.Admin}, s}
}

// killLeader kills the broker that leads the first shard of a stream.
func (s *replicatedServer) killLeader(t *testing.T, stream string) {
	t.Helper()
	shards, err := s.Shards(t.Context(), stream)
	if err != nil || s.Named(shards[0].Leader) == nil {
		t.Fatalf("found no leader of %s: %+v, %v", stream, shards, err)
	}
	s.Named(shards[0].Leader).Kill(t)
}
