package deployment

import (
	"path/filepath"
	"testing"

	"shardstream/internal/mtls/authority"
)

func TestSkippedRotationStepIsRefused(t *testing.T) {
	dir := t.TempDir()
	bundles := []Bundle{generate(t, dir)}
	for _, step := range []authority.Step{authority.Add, authority.Use, authority.Retire} {
		ca, err := authority.Open(filepath.Join(dir, CertsDir))
		must(t, err)
		must(t, ca.Rotate(step))
		bundles = append(bundles, generate(t, dir))
	}

	m := newMachine(t)
	for i, b := range bundles {
		m.accept(b)
		for _, later := range bundles[min(i+2, len(bundles)):] {
			m.refuse(later, "--accept-loss quorum")
		}
	}

	m = newMachine(t)
	m.accept(bundles[0])
	m.AcceptLoss = []string{lostQuorum}
	m.accept(bundles[3])
}
