package issuer

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/test/harness/idp"
)

func TestMetricsFollowTheKeys(t *testing.T) {
	good := string(idp.New("name").KeySet())
	synctest.Test(t, func(t *testing.T) {
		path, registry := filepath.Join(t.TempDir(), "jwks.json"), prometheus.NewRegistry()
		v := trusting(Config{URL: "name", JWKSFile: path})
		registry.MustRegister(v)
		go v.Run(t.Context())
		for _, c := range []struct {
			file  string
			keys  float64
			fresh bool
		}{{"broken", 0, false}, {good, 1, true}, {"broken" + good, 1, false}, {`{"keys":[]}`, 0, true}} {
			synctest.Wait()
			write(t, path, []byte(c.file))
			changed := time.Now()
			time.Sleep(2 * refreshEvery)
			all, err := registry.Gather()
			if err != nil || len(all) != 2 || all[0].Metric[0].Gauge.GetValue() != c.keys ||
				(all[1].Metric[0].Gauge.GetValue() > float64(changed.Unix())) != c.fresh {
				t.Errorf("%.20s: %v, %v", c.file, all, err)
			}
		}
	})
}
