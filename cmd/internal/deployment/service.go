package deployment

import "path"

// service describes one of a machine's two servers.
type service struct {
	role         string
	user         string
	adminAddress string // the default
	readyPath    string
}

var (
	brokerService  = service{role: "broker", user: brokerUser, adminAddress: "127.0.0.1:7073", readyPath: "/readyz/in-sync"}
	gatewayService = service{role: "gateway", user: gatewayUser, adminAddress: "127.0.0.1:7083", readyPath: "/readyz"}

	// services has the order in which the servers start and restart.
	services = []service{brokerService, gatewayService}
)

func (s service) unitName() string { return "shardstream-" + s.role }

// The following three paths are relative to ConfigDir.

func (s service) configFile() string      { return s.role + ".yaml" }
func (s service) filesDir() string        { return path.Join(filesDir, s.role) }
func (s service) environmentFile() string { return path.Join(s.filesDir(), "environment") }

// packagedUnit returns the unit as the package ships it.
func (s service) packagedUnit() Unit {
	u := Unit{
		Command:          Command{Args: []string{"--config", path.Join(ConfigDir, s.configFile()), s.role}},
		User:             s.user,
		EnvironmentFiles: []string{path.Join(ConfigDir, s.environmentFile())},
	}
	if s == brokerService {
		u.Args = append(u.Args, "--data-dir", defaultDataDir)
	}
	return u
}

// localUnitsDir has the operator's changes to the packaged units.
const localUnitsDir = "/etc/systemd/system"

func (s service) localUnit() string { return localUnitsDir + "/" + s.unitName() + ".service" }

func (s service) dropInDir() string { return s.localUnit() + ".d" }
