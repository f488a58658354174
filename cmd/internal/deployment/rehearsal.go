package deployment

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"shardstream/internal/mtls"
)

// Rehearsal is a secured cluster that the playground runs. Its servers read the files of the Directory, instead of bundles.
type Rehearsal struct {
	BrokerFlags, GatewayFlags []string
	Operator                  *mtls.Identity
	Profile, ProfileFile      string
}

func (m Machine) isLocal() bool { return m.Host == "localhost" }

// IsRehearsal reports whether the plan is for this machine alone.
func (p *Plan) IsRehearsal() bool { return len(p.Machines) == 1 && p.Machines[0].isLocal() }

// OpenRehearsal returns the rehearsal in a directory, or nil if the directory has no plan. It refuses any other plan, whose
// settings may name the archive and the destinations of a production cluster.
func OpenRehearsal(path string) (*Rehearsal, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(path, PlanFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	d, err := Open(path)
	if err != nil {
		return nil, err
	}
	if !d.IsRehearsal() {
		return nil, fmt.Errorf("%s is not a rehearsal: create one in a new directory with 'shardstream cluster init localhost'", path)
	}
	broker, gateway := d.Path(CertsDir, d.Machines[0].holder(mtls.Broker)), d.Path(CertsDir, d.Machines[0].holder(mtls.Gateway))
	r := &Rehearsal{
		BrokerFlags: []string{"--config", d.Path(settingsFile), "--certs", broker},
		GatewayFlags: []string{
			"--config", d.Path(settingsFile), "--certs", gateway,
			"--tls-cert", filepath.Join(gateway, mtls.CertFile), "--tls-key", filepath.Join(gateway, mtls.KeyFile),
			"--auth", "sigv4", "--credentials", d.Path(keysFile), "--delivery-roles", d.Path(rolesFile),
		},
		Profile: d.Profile(), ProfileFile: d.Path(ProfileFile),
	}
	r.Operator, err = mtls.Open(mtls.Config{Dir: d.Path(CertsDir, operatorHolder), Roles: []mtls.Role{mtls.Operator}})
	return r, err
}
