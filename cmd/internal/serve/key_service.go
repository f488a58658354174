package serve

import (
	"github.com/prometheus/client_golang/prometheus"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway/access/kms"
	"shardstream/gateway/cluster/brokers"
)

// openKeyService is like connect.KeyService.Open. For a keyring, it also follows the file, and makes report follow its state.
func (f *gatewayFlags) openKeyService(e *cli.Env, ownKeyring string, report *brokers.File) (kms.Provider, error) {
	service := connect.KeyService{Keyring: f.KMSKeyring, Endpoint: f.KMSEndpoint, Region: f.KMSRegion, DefaultKey: f.KMSDefaultKey}
	provider, err := service.Open(e.Ctx, ownKeyring, e.Log)
	if err != nil {
		return nil, err
	}
	if keyring, ok := provider.(*kms.Keyring); ok {
		report.Digest, report.Faulty = keyring.Digest, keyring.Faulty
		e.Metrics.MustRegister(faultyGauge(prometheus.GaugeOpts{
			Name: "shardstream_keyring_file_faulty",
			Help: "1 if the gateway's keyring file has become missing or invalid.",
		}, report))
		e.Background(keyring.Watch)
	}
	return provider, nil
}
