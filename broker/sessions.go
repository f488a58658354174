package broker

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"

	"google.golang.org/grpc/peer"

	"shardstream/broker/api/access"
	"shardstream/internal/mtls"
	"shardstream/metadata"
)

// Whoever has a session key can make temporary credentials for every role. All gateways need the same
// keys, so brokers derive them from a secret that they share already.

// sessionSecrets returns the gossip keys, which are neither in the metadata nor in the data directory.
// A broker that admits callers without a certificate can't keep a secret from anyone, and uses the token key.
func (s *clusterService) sessionSecrets(state *metadata.State) [][]byte {
	if s.cfg.TLS.Mode() == mtls.Require && s.cfg.GossipKeys != nil {
		return s.cfg.GossipKeys.Current()
	}
	if key := state.Cluster().GetTokenKey(); key != nil {
		return [][]byte{key}
	}
	return nil
}

func sessionKeys(secrets [][]byte) (keys [][]byte) {
	for _, secret := range secrets {
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte("shardstream session key"))
		keys = append(keys, mac.Sum(nil))
	}
	return keys
}

// mayHaveSessionKeys reports whether the caller could read and write all records anyway.
func (s *clusterService) mayHaveSessionKeys(ctx context.Context) bool {
	from, remote := peer.FromContext(ctx)
	return !remote || s.cfg.TLS.Mode() != mtls.Require || from.AuthInfo.(access.Caller).IsGateway()
}
