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
	"time"

	"shardstream/broker/identity"
	"shardstream/cmd/internal/cli"
	"shardstream/deploy"
	"shardstream/internal/durable"
	"shardstream/internal/loss"
)

// packaged has the example files that a package installs, which a bundle may always replace.
var packaged = map[string]string{BrokerConfig: deploy.BrokerConfig, GatewayConfig: deploy.GatewayConfig}

// Installer applies a bundle to a machine. It never touches a broker's data.
type Installer struct {
	System System
	Root   string // the machine's root directory

	Overwrite        bool // replace local edits and newer bundles of the same deployment
	TakeOver         bool // also replace the configuration of another deployment
	SkipAddressCheck bool
	SkipStartupCheck bool
	AcceptLoss       []string // the names of the losses that the operator accepts

	Restart  bool              // restart the servers that need it
	Timeout  time.Duration     // for each wait of a restart
	Progress func(line string) // reports the steps of a restart
}

// Result says what an installation has done.
type Result struct {
	Written      []string `json:"written,omitempty"`      // paths
	Kept         []string `json:"kept,omitempty"`         // paths of files with local edits
	Backups      []string `json:"backups,omitempty"`      // paths
	Started      []string `json:"started,omitempty"`      // units
	NeedsRestart []string `json:"needsRestart,omitempty"` // units that run with the previous settings
	Stopped      []string `json:"stopped,omitempty"`      // units that were left stopped
	Removed      []string `json:"removed,omitempty"`      // paths
	Restarted    []string `json:"restarted,omitempty"`    // units
	Warnings     Warnings `json:"warnings,omitempty"`
}

// Warnings lists the problems that do not fail a command.
type Warnings []string

func (w *Warnings) add(format string, args ...any) { *w = append(*w, fmt.Sprintf(format, args...)) }

// server is a service on this machine.
type server struct {
	service
	Unit
	account Account
	report  cli.StartupReport
	// These describe the broker's process before the units were reloaded. A later process may run with a changed unit.
	firstLock *DataLock
	wasStable bool
	// startedByHand means that an operator may have finished a failed first installation, so the broker may have data.
	startedByHand bool
}

// receipt records the last installation, in the machine's manifestFile.
type receipt struct {
	Manifest
	// Files has the digests of the files as a bundle had them. A file with another digest was edited on the machine.
	Files map[string]string `json:"files"`
	// Pending has the digests that an unfinished installation was writing.
	Pending map[string]string `json:"pending,omitempty"`
	// LocalUnits lists the full copies of units that the machine had, because their deletion leaves no other trace.
	LocalUnits []string `json:"localUnits,omitempty"`
	// Keys has a record for each server's role. It is nil after an installation by 1.3.0.
	Keys map[string]keyRecord `json:"encryptionKeys,omitempty"`
	// DataBeforeRestart is set from just before a restart of the broker, until the broker is seen with the same data.
	DataBeforeRestart *DataLock `json:"dataBeforeRestart,omitempty"`
	// FailedStart needs no removal, because it expires at the broker's next start.
	FailedStart failedStart `json:"failedStart,omitzero"`
	// Started means that the services have run. Whoever has stopped one since had a reason, such as a repair.
	Started bool `json:"started"`
}

// The names of the losses that an installation can cause, besides loss.Unchecked.
const (
	lostKeys    = "keys"     // a gateway lacks encryption keys that it has had
	lostDataDir = "data-dir" // the broker starts without the data that it has had
	lostQuorum  = "quorum"   // the broker can't communicate with brokers that have its previous bundle
)

func (in Installer) accepts(name string) bool { return slices.Contains(in.AcceptLoss, name) }

func (in Installer) path(name string) string { return filepath.Join(in.Root, ConfigDir, name) }

// Install writes a bundle's files, and starts the services if this is the machine's first bundle. It makes all its checks
// before it changes anything. After an error, the result has what was done until then.
func (in Installer) Install(ctx context.Context, b Bundle) (result Result, err error) {
	servers, running, err := in.inspectServers(ctx)
	if err != nil {
		return result, err
	}
	broker := servers[0]
	defer func() { err = errors.Join(err, in.checkRestartingBroker(broker, &result.Warnings)) }()
	last, err := in.readReceipt()
	if err != nil {
		return result, err
	}
	hasRun := last.Started || broker.Running
	if last.Deployment != b.Deployment || last.Host != b.Host {
		if err := in.checkMachine(ctx, b, last, running); err != nil {
			return result, err
		}
		last = receipt{Files: make(map[string]string), Keys: last.Keys} // the data stays, and still needs its keys
	} else {
		broker.startedByHand = !last.Started && !last.FailedStart.isLatest(broker)
	}
	if in.Restart && !hasRun && broker.startedByHand {
		if err := in.refuseStart(broker, loss.Unchecked, "it may have run since the first installation failed", &result.Warnings); err != nil {
			return result, err
		}
		hasRun = true
	}
	changes, kept, err := in.compare(b, last)
	if err != nil {
		return result, err
	}
	result.Kept = kept
	if err := in.checkConflicts(b, last, changes); err != nil {
		return result, err
	}
	if last.Deployment == b.Deployment && hasRun {
		if err := in.checkRotation(changes); err != nil {
			return result, err
		}
	}
	if err := in.checkServers(ctx, servers, b, last, changes, &result.Warnings); err != nil {
		return result, err
	}
	if err := in.checkRunningBroker(broker, &result.Warnings); err != nil {
		return result, err
	}
	keys, err := in.checkKeys(ctx, servers, last, changes, &result.Warnings)
	if err != nil {
		return result, err
	}
	dataDir := dataDirOf(b.Files[BrokerConfig])
	link, err := in.planDataDir(dataDir, broker, hasRun, &result.Warnings)
	if err != nil {
		return result, err
	}

	if err := errors.Join(in.createDropInDirs(), in.noteDeletedUnits(last)); err != nil {
		result.Warnings.add("a deleted unit or drop-in file will not count as a pending restart: %v", err)
	}
	if link {
		err = in.linkDataDir(ctx, dataDir, broker.account, &result)
	} else if dir, lacks := in.lacksDataDropIn(broker); lacks {
		err = in.writeDataDropIn(ctx, dir, &result)
	}
	if err != nil {
		return result, err
	}
	next, err := in.writeFiles(b, last, keys, changes, &result)
	if err != nil {
		return result, err
	}
	for _, s := range servers {
		if err := in.activate(ctx, s, b, &next, &result); err != nil {
			return result, fmt.Errorf("the files are installed, but %w. Fix the cause, and run this command again", err)
		}
	}
	if !in.Restart { // an operator may have finished a failed restart by hand
		if err := in.checkDataUnchanged(ctx, &next, false, &result.Warnings); err != nil {
			return result, err
		}
	}
	in.warnOfUnmanagedFiles(next, &result.Warnings)
	next.Started = true
	if err := in.saveReceipt(next); err != nil {
		return result, err
	}
	for _, s := range servers {
		if in.Restart && !s.Disabled && slices.Contains(result.Stopped, s.unitName()) {
			return result, fmt.Errorf("the files are installed, but %s is stopped: start or disable it, or omit --restart", s.unitName())
		}
		if in.Restart && slices.Contains(result.NeedsRestart, s.unitName()) {
			return result, fmt.Errorf("the files are installed, but %s was not restarted: run this command again", s.unitName())
		}
		if in.Restart || slices.Contains(result.Started, s.unitName()) {
			if err := in.checkKeysInUse(ctx, s, next, &result.Warnings); err != nil {
				return result, err
			}
		}
	}
	return result, nil
}

func (in Installer) inspectServers(ctx context.Context) (servers []*server, running []string, _ error) {
	process, err := in.System.Process(ctx, brokerService.unitName())
	wasStable := process.isStable()
	if err == nil {
		// The next boot would use edited units. NeedDaemonReload can't decide this, because it misses a unit's first drop-in file.
		err = in.System.Reload(ctx)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("this command needs systemd: %w", err)
	}
	for _, s := range services {
		unit, err := in.System.Unit(ctx, s)
		if err != nil {
			return nil, nil, err
		}
		account, err := in.System.LookupUser(unit.User, unit.Groups...)
		if err != nil {
			return nil, nil, err
		}
		servers = append(servers, &server{service: s, Unit: unit, account: account})
		if unit.Running {
			running = append(running, s.unitName())
		}
	}
	servers[0].firstLock, servers[0].wasStable = process.DataLock, wasStable
	return servers, running, nil
}

// checkServers returns an error if a server could not start after the changes. It sets each server's report.
func (in Installer) checkServers(ctx context.Context, servers []*server, b Bundle, last receipt, changes []change, warnings *Warnings) (err error) {
	p := preview{
		base: in.path(""), tempDir: filepath.Join(in.Root, "run"), names: slices.Collect(maps.Keys(b.Files)), changes: make(map[string][]byte),
	}
	for _, c := range changes {
		p.changes[c.name] = c.content
		p.names = append(p.names, c.name)
		if c.name == BrokerConfig && last.Started {
			warnOfAccountChange(c, warnings)
		}
	}
	for _, s := range servers {
		environment := filepath.Join(ConfigDir, s.environmentFile())
		if b.Files[s.environmentFile()] != nil && !slices.Contains(s.EnvironmentFiles, environment) {
			return fmt.Errorf("the unit %s does not read the bundle's environment file. Nothing has changed. "+
				"Upgrade the package, or add EnvironmentFile=-%s to the unit", s.unitName(), environment)
		}
		s.report, err = in.System.Check(ctx, p, s)
		if s.report.DataDir == "" { // a check that fails early reports nothing
			s.report.DataDir, _ = s.flag("data-dir")
		}
		if s.service == brokerService && s.report.DataDir == "" {
			s.report.DataDir, s.DataDirUnknown = defaultDataDir, true
		}
		unused := last.Started && s.Disabled && !s.Running
		startsLater := last.Started && !in.Restart // so a script can still copy a file, as with 1.3.0
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
		case in.SkipStartupCheck || s.Customized || unused || startsLater && namesLocalFile(err, b):
			warnings.add("%s may be unable to start: %v", s.unitName(), err)
		default:
			return fmt.Errorf("%s could not start with this bundle: %w. Nothing has changed. See %s", s.unitName(), err, manualChecks)
		}
	}
	return nil
}

// warnOfAccountChange covers a mistake that a broker detects only after it has read the cluster's metadata.
func warnOfAccountChange(config change, warnings *Warnings) {
	account := brokerService.setting(config.content, "account-id")
	if account != "" && account != brokerService.setting(config.old, "account-id") {
		warnings.add("account-id has changed: the broker will not start again unless the cluster was created with account %s", account)
	}
}

// writeFiles returns the new receipt, which still lists the files that activate must remove.
func (in Installer) writeFiles(b Bundle, last receipt, keys map[string]keyRecord, changes []change, result *Result) (receipt, error) {
	next := receipt{
		Manifest: b.Manifest, Files: last.Files, Pending: make(map[string]string), LocalUnits: in.localUnits(), Keys: keys,
		DataBeforeRestart: last.DataBeforeRestart, FailedStart: last.FailedStart, Started: last.Started,
	}
	for name, content := range b.Files {
		next.Pending[name] = digest(content)
	}
	// The copies come first, because the bundle no longer counts as outdated once the receipt is saved.
	for _, c := range changes {
		if c.content == nil {
			next.Pending[c.name] = digest(c.old)
		}
		if c.old != nil && (c.edited || c.losesKeys || c.content == nil || !b.follows(last.Manifest)) {
			path, err := in.backUp(c)
			if err != nil {
				return next, err
			}
			result.Backups = append(result.Backups, path)
			if c.losesKeys {
				result.Warnings.add("records that need the dropped encryption keys are unreadable; %s still has those keys", path)
			}
		}
	}
	if err := in.saveReceipt(next); err != nil {
		return next, err
	}
	for _, c := range changes {
		if c.content == nil {
			continue
		}
		if err := in.write(c, result); err != nil {
			return next, err
		}
	}
	next.Files, next.Pending = next.Pending, nil
	return next, in.saveReceipt(next)
}

// activate starts or restarts a server, or reports why it does not. It also removes the server's obsolete files.
func (in Installer) activate(ctx context.Context, s *server, b Bundle, r *receipt, result *Result) error {
	if err := in.removeObsolete(s, s.environmentFile(), b, r, result); err != nil {
		return err
	}
	pending, err := in.needsRestart(ctx, s, b)
	if err != nil {
		return err
	}
	if !r.Started {
		if err := in.System.Start(ctx, s.unitName()); err != nil {
			if s.service == brokerService && !s.startedByHand {
				err = errors.Join(err, in.recordFailedFirstStart(ctx, r))
			}
			return err
		}
		result.Started = append(result.Started, s.unitName())
	}
	switch {
	case r.Started && in.Restart && (s.Running || s.WrongSetting && !s.Disabled):
		if s.service == brokerService {
			err = in.restartBroker(ctx, s, pending, r, result)
		} else {
			err = in.restart(ctx, s, pending, result)
		}
		if err != nil {
			return err
		}
	case pending:
		result.NeedsRestart = append(result.NeedsRestart, s.unitName())
		return nil // the previous settings may still need an obsolete file, such as a keyring
	case r.Started && !s.Running:
		result.Stopped = append(result.Stopped, s.unitName())
	}
	return in.removeObsolete(s, s.filesDir(), b, r, result)
}

// removeObsolete removes the files at or below a path that the bundle no longer has, from the machine and from the receipt.
func (in Installer) removeObsolete(s *server, path string, b Bundle, r *receipt, result *Result) error {
	for _, name := range slices.Sorted(maps.Keys(r.Files)) {
		if _, bundled := b.Files[name]; bundled || !isWithin(name, path) {
			continue
		}
		if err := in.remove(s, name, result); err != nil {
			return err
		}
		delete(r.Files, name)
	}
	return nil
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
		if content, err := os.ReadFile(in.path(name)); err == nil && digest(content) == pending {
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
