package broker

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"shardstream/broker/membership/link"
	"shardstream/broker/membership/member"
	"shardstream/internal/mtls"
	"shardstream/internal/tcp"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/certs"
)

// TestOnlyGatewaysGetSessionKeys also checks that the keys do not follow from the metadata, which all roles can read.
func TestOnlyGatewaysGetSessionKeys(t *testing.T) {
	a, path := certs.New(t), filepath.Join(t.TempDir(), "gossip.key")
	must(t, os.WriteFile(path, []byte(strings.Repeat("01", 32)+"\n"+strings.Repeat("02", 32)), 0o600))
	gossip, err := member.OpenKeys(path, mtls.Require)
	must(t, err)
	b := openWithTLS(t, a, func(c *Config) { c.GossipKeys = gossip })
	for role, want := range map[mtls.Role]int{mtls.Gateway: 2, mtls.Broker: 2, mtls.Operator: 0, mtls.Backup: 0} {
		conn, err := link.NewConns(a.Identity(role, mtls.Require).Dialer(tcp.Dial)).Open(string(b.identity.NodeID), b.group.Self().GRPC)
		must(t, err)
		defer conn.Close()
		watch, err := pb.NewClusterClient(conn).WatchMetadata(t.Context(), gatewayWatch(), grpc.WaitForReady(true))
		must(t, err)
		e, err := watch.Recv()
		if must(t, err); len(e.SessionKeys) != want {
			t.Fatalf("%s gets %d keys, want %d", role, len(e.SessionKeys), want)
		}
		for i, key := range e.SessionKeys {
			if bytes.Equal(key, gossip.Current()[i]) || bytes.Equal(key, sessionKeys([][]byte{e.Cluster.GetTokenKey()})[0]) {
				t.Errorf("key %d of %s is a gossip key, or follows from the token key", i, role)
			}
		}
	}
}
