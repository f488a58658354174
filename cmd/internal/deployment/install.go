package deployment

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"shardstream/broker/identity"
	"shardstream/deploy"
	"shardstream/internal/durable"
)

const (
	// stateDir has the data directories of the systemd units.
	stateDir = "/var/lib/shardstream"
	// backupSuffix marks the previous content of a file that no bundle can restore.
	backupSuffix = ".replaced"
)

// services lists the systemd units in the order in which they start.
var services = []struct{ unit, config string }{{"shardstream-broker", BrokerConfig}, {"shardstream-gateway", GatewayConfig}}

// packaged has the example files that a package installs, which a bundle may always replace.
var packaged = map[string]string{BrokerConfig: deploy.BrokerConfig, GatewayConfig: deploy.GatewayConfig}

// Installer applies a bundle to a machine. It never touches a broker's data, and never stops or restarts a service.
type Installer struct {
	System System
	Root   string // the machine's root directory

	Overwrite        bool // replace local edits and newer bundles of the same deployment
	TakeOver         bool // also replace the configuration of another deployment
	SkipAddressCheck bool
}

// Result says what an installation has done.
type Result struct {
	Written      []string `json:"written,omitempty"`      // paths
	Kept         []string `json:"kept,omitempty"`         // paths of files with local edits
	Backups      []string `json:"backups,omitempty"`      // paths
	Started      []string `json:"started,omitempty"`      // units
	NeedsRestart []string `json:"needsRestart,omitempty"` // units that run with the previous settings
	Stopped      []string `json:"stopped,omitempty"`      // units that were left stopped
}

// receipt records the last installation, in the machine's manifestFile.
type receipt struct {
	Manifest
	// Files has the digests of the files as a bundle had them. A file with another digest was edited on the machine.
	Files map[string]string `json:"files"`
	// Pending has the digests that an unfinished installation was writing.
	Pending map[string]string `json:"pending,omitempty"`
	// Started means that the services have run. Whoever has stopped one since had a reason, such as a repair.
	Started bool `json:"started"`
}

func (in Installer) path(name string) string { return filepath.Join(in.Root, ConfigDir, name) }

// Install writes a bundle's files, and starts the services if this is the machine's first bundle. It makes all its checks
// before it changes anything.
func (in Installer) Install(ctx context.Context, b Bundle) (result Result, _ error) {
	running, err := in.runningUnits(ctx)
	if err != nil {
		return result, err
	}
	last, err := in.readReceipt()
	if err != nil {
		return result, err
	}
	if last.Deployment != b.Deployment || last.Host != b.Host {
		if err := in.checkMachine(ctx, b, last, running); err != nil {
			return result, err
		}
		last = receipt{Files: make(map[string]string)}
	}
	changes, err := in.compare(b, last)
	if err != nil {
		return result, err
	}
	if err := in.checkConflicts(b, last, changes); err != nil {
		return result, err
	}

	next := receipt{Manifest: b.Manifest, Files: last.Files, Pending: make(map[string]string), Started: last.Started}
	for name, content := range b.Files {
		next.Pending[name] = digest(content)
	}
	if err := in.saveReceipt(next); err != nil {
		return result, err
	}
	for _, c := range changes {
		if err := in.apply(c, b.Files[c.name], &result); err != nil {
			return result, err
		}
	}
	for _, s := range services {
		switch {
		case slices.Contains(running, s.unit) && slices.Contains(result.Written, in.path(s.config)):
			result.NeedsRestart = append(result.NeedsRestart, s.unit)
		case !slices.Contains(running, s.unit) && last.Started:
			result.Stopped = append(result.Stopped, s.unit)
		}
	}
	next.Files, next.Pending = next.Pending, nil
	if err := in.saveReceipt(next); err != nil || next.Started {
		return result, err
	}

	for _, s := range services {
		if err := in.System.Start(ctx, s.unit); err != nil {
			return result, fmt.Errorf("the files are installed, but %w. Fix the cause, and run this command again", err)
		}
		result.Started = append(result.Started, s.unit)
	}
	next.Started = true
	return result, in.saveReceipt(next)
}

func (in Installer) runningUnits(ctx context.Context) (units []string, _ error) {
	for _, s := range services {
		running, err := in.System.IsRunning(ctx, s.unit)
		if err != nil {
			return nil, err
		}
		if running {
			units = append(units, s.unit)
		}
	}
	return units, nil
}

// readReceipt returns the zero receipt if the machine has had no bundle.
func (in Installer) readReceipt() (r receipt, _ error) {
	text, err := os.ReadFile(in.path(manifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	if json.Unmarshal(text, &r) != nil || r.Files == nil {
		return r, fmt.Errorf("%s is corrupt: delete it, and install the bundle with --take-over", in.path(manifestFile))
	}
	for name, pending := range r.Pending {
		if content, _ := os.ReadFile(in.path(name)); digest(content) == pending {
			r.Files[name] = pending
		}
	}
	return r, nil
}

func (in Installer) saveReceipt(r receipt) error {
	if err := makePublicDir(in.path("")); err != nil {
		return err
	}
	return durable.WriteFile(in.path(manifestFile), toJSON(r))
}

// checkMachine checks that a machine may become the host of a bundle that it has not had before.
func (in Installer) checkMachine(ctx context.Context, b Bundle, last receipt, running []string) error {
	if !in.SkipAddressCheck {
		if err := in.System.CheckAddress(ctx, b.Host); err != nil {
			return fmt.Errorf("this bundle is for %s, but %w: use this machine's bundle, or add --skip-address-check behind NAT", b.Host, err)
		}
	}
	hasData, err := in.checkData(Machine{Host: b.Host}.NodeID())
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
	case hasData:
		found = "has a broker's data in " + stateDir + ", which may belong to another cluster"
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

// checkData reports whether the machine has a broker's data, and returns an error if that broker has another node id.
func (in Installer) checkData(nodeID string) (found bool, _ error) {
	for _, pattern := range []string{"broker", "disk?/broker"} {
		paths, _ := filepath.Glob(filepath.Join(in.Root, stateDir, pattern, "identity.json"))
		for _, path := range paths {
			var id identity.Identity
			text, err := os.ReadFile(path)
			if err == nil {
				err = json.Unmarshal(text, &id)
			}
			if err != nil {
				return false, fmt.Errorf("can't tell whose data %s has: %w", filepath.Dir(path), err)
			}
			if string(id.NodeID) != nodeID {
				return false, fmt.Errorf("%s has the data of broker %s, but this bundle is for broker %s: "+
					"remove the old broker from its cluster, and then move that directory away", filepath.Dir(path), id.NodeID, nodeID)
			}
			found = true
		}
	}
	return found, nil
}

// change is a file that differs between the machine and the bundle.
type change struct {
	name     string
	old      []byte // nil if the file does not exist
	edited   bool   // on the machine; deleting a file counts, because it may have held a revocation
	updated  bool   // in the bundle, since the last installation
	uid, gid int
}

// mayKeep reports whether a local edit can stay without hiding anything that the bundle brings.
func (c change) mayKeep() bool { return c.edited && !c.updated && c.old != nil }

func (in Installer) compare(b Bundle, last receipt) (changes []change, _ error) {
	for _, name := range slices.Sorted(maps.Keys(b.Files)) {
		old, err := os.ReadFile(in.path(name))
		c := change{name: name, old: old, updated: digest(b.Files[name]) != last.Files[name]}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			c.edited = last.Files[name] != ""
		case err != nil:
			return nil, err
		case slices.Equal(old, b.Files[name]):
			continue
		default:
			isExample := len(old) > 0 && string(old) == packaged[name]
			c.edited = digest(old) != last.Files[name] && !isExample
		}
		if c.uid, c.gid, err = in.System.LookupUser(owners[name]); err != nil {
			return nil, err
		}
		changes = append(changes, c)
	}
	return changes, nil
}

func (in Installer) checkConflicts(b Bundle, last receipt, changes []change) error {
	var conflicts []string
	for _, c := range changes {
		if c.edited && !c.mayKeep() {
			conflicts = append(conflicts, in.path(c.name))
		}
	}
	switch {
	case in.TakeOver:
	case last.Deployment == "" && len(conflicts) > 0:
		return errInUse("is already configured, in " + strings.Join(conflicts, ", "))
	case in.Overwrite:
	case !b.follows(last.Manifest):
		return errors.New("this bundle is older than the installed one, or comes from an outdated copy of the cluster's directory, " +
			"so it may bring back revoked keys. Nothing has changed. Install the current bundle, or add --overwrite")
	case len(conflicts) > 0:
		return fmt.Errorf("the bundle would undo changes that were made on this machine to %s. Nothing has changed. "+
			"Make those changes in the cluster's directory too, run 'cluster init', and install the new bundle with --overwrite",
			strings.Join(conflicts, ", "))
	}
	return nil
}

func (in Installer) apply(c change, content []byte, result *Result) error {
	path := in.path(c.name)
	if c.mayKeep() && !in.Overwrite && !in.TakeOver {
		result.Kept = append(result.Kept, path)
		return nil
	}
	if c.edited && c.old != nil {
		if err := durable.WriteFile(path+backupSuffix, c.old); err != nil {
			return err
		}
		result.Backups = append(result.Backups, path+backupSuffix)
	}
	if err := makePublicDir(filepath.Dir(path)); err != nil {
		return err
	}
	result.Written = append(result.Written, path)
	return durable.Replace(path, content, func(f *os.File) error { return f.Chown(c.uid, c.gid) })
}

// makePublicDir creates a directory that the services can enter, but not change.
func makePublicDir(path string) error {
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}
