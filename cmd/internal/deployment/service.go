package deployment

import (
	"path"
	"slices"
)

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

// arguments returns those of the packaged unit's ExecStart=.
func (s service) arguments() []string {
	args := []string{"--config", path.Join(ConfigDir, s.configFile()), s.role}
	if s == brokerService {
		args = append(args, "--data-dir", defaultDataDir)
	}
	return append(args, "--shutdown-timeout", "30s")
}

// command returns what a unit starts, given the content of the service's environment file.
func (s service) command(u Unit, environmentFile string) Command {
	return Command{Args: s.arguments(), Environment: slices.Concat(u.Environment, parseEnvironment(environmentFile))}
}

// localUnitsDir has the operator's changes to the packaged units.
const localUnitsDir = "/etc/systemd/system"

func (s service) localUnit() string { return localUnitsDir + "/" + s.unitName() + ".service" }

func (s service) dropInDir() string { return s.localUnit() + ".d" }
