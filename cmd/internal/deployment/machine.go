package deployment

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"shardstream/broker/storage/identity"
)

// checkMachine checks that a machine may become the host of a bundle that it has not had before.
func (in Installer) checkMachine(ctx context.Context, b Bundle, last receipt, running []string) error {
	if !in.SkipAddressCheck {
		if err := in.System.CheckAddress(ctx, b.Host); err != nil {
			return fmt.Errorf("this bundle is for %s, but %w: use this machine's bundle, or add --skip-address-check behind NAT", b.Host, err)
		}
	}
	dataDir, err := in.checkData(b)
	if err != nil {
		return err
	}
	var found string
	switch {
	case in.TakeOver && len(running) > 0:
		return fmt.Errorf("--take-over needs stopped services: systemctl stop %s", strings.Join(running, " "))
	case in.TakeOver:
		return nil
	case last.Deployment == b.Deployment:
		found = "has the bundle of " + last.Host
	case last.Deployment != "":
		found = "has a bundle of another cluster"
	case dataDir != "":
		found = "has a broker's data in " + dataDir + ", which may belong to another cluster"
	case len(running) > 0:
		found = "already runs " + strings.Join(running, " and ")
	default:
		return nil
	}
	return errInUse(found)
}

func errInUse(found string) error {
	return fmt.Errorf("this machine %s. Nothing has changed. To replace its configuration and keep any data, add --take-over", found)
}

// checkData returns a directory with a broker's data, or "". It returns an error if that broker is not the bundle's.
func (in Installer) checkData(b Bundle) (found string, _ error) {
	nodeID := Machine{Host: b.Host}.NodeID()
	patterns := []string{defaultDataDir, stateDir + "/disk?/broker"}
	if dir := dataDirOf(b.Files[BrokerConfig]); dir != "" {
		patterns = append(patterns, dir)
	}
	for _, pattern := range patterns {
		paths, _ := filepath.Glob(filepath.Join(in.Root, pattern, "identity.json"))
		for _, path := range paths {
			var id identity.Identity
			text, err := os.ReadFile(path)
			if err == nil {
				err = json.Unmarshal(text, &id)
			}
			if err != nil {
				return "", fmt.Errorf("can't tell whose data %s has: %w", filepath.Dir(path), err)
			}
			if string(id.NodeID) != nodeID {
				return "", fmt.Errorf("%s has the data of broker %s, but this bundle is for broker %s: "+
					"remove the old broker from its cluster, and then move that directory away", filepath.Dir(path), id.NodeID, nodeID)
			}
			found = filepath.Dir(path)
		}
	}
	return found, nil
}
