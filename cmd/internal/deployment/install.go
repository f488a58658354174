package deployment

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/deploy"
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
	// These describe the server before the units were reloaded. A later process may run with a changed unit.
	process   Process
	wasStable bool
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
	if err := in.checkProcesses(servers, &result.Warnings); err != nil {
		return result, err
	}
	if err := in.checkServers(ctx, servers, b, last, changes, &result.Warnings); err != nil {
		return result, err
	}
	keys, err := in.checkKeys(servers, last, changes, &result.Warnings)
	if err != nil {
		return result, err
	}
	dataDir := dataDirOf(b.Files[BrokerConfig])
	link, err := in.planDataDir(dataDir, broker, hasRun, &result.Warnings)
	if err != nil {
		return result, err
	}

	if err := in.createDropInDirs(); err != nil {
		result.Warnings.add("a deleted drop-in file will not count as a pending restart: %v", err)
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
	}
	return result, nil
}

func (in Installer) inspectServers(ctx context.Context) (servers []*server, running []string, _ error) {
	for _, s := range services {
		process, err := in.System.Process(ctx, s.unitName())
		if err != nil {
			return nil, nil, fmt.Errorf("this command needs systemd: %w", err)
		}
		servers = append(servers, &server{service: s, process: process, wasStable: process.isStable()})
	}
	// The next boot would use edited units. NeedDaemonReload can't decide this, because it misses a unit's first drop-in file.
	err := in.System.Reload(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, s := range servers {
		if s.Unit, err = in.System.Unit(ctx, s.service); err != nil {
			return nil, nil, err
		}
		if s.account, err = in.System.LookupUser(s.user); err != nil {
			return nil, nil, err
		}
		if s.Running {
			running = append(running, s.unitName())
		}
	}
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
		s.report, err = in.System.Check(ctx, p, s)
		unused := last.Started && s.Disabled && !s.Running
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
		case in.SkipStartupCheck || unused:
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

// writeFiles writes the changed files. It first saves a receipt with their digests as pending, so that after an interruption
// the next run does not take a newly written file for a local edit. It returns the new receipt, which still lists the files
// that activate must remove.
func (in Installer) writeFiles(b Bundle, last receipt, keys map[string]keyRecord, changes []change, result *Result) (receipt, error) {
	next := receipt{Manifest: b.Manifest, Files: last.Files, Pending: make(map[string]string), Keys: keys, Started: last.Started}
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
	// An obsolete environment file must go before the restart, or the new process would read it. The other files go afterwards.
	if err := in.removeObsolete(s, s.environmentFile(), b, r, result); err != nil {
		return err
	}
	pending, err := in.needsRestart(ctx, s, b)
	if err != nil {
		return err
	}
	if !r.Started {
		if err := in.System.Start(ctx, s.unitName()); err != nil {
			return err
		}
		result.Started = append(result.Started, s.unitName())
	}
	// A gateway that has exited for a wrong setting gets another try with the new files. Only the operator starts such a
	// broker, because without a process nothing shows whether the unit still leads to the data directory that the broker has
	// had.
	startsAgain := s.WrongSetting && !s.Disabled && s.service == gatewayService
	switch {
	case r.Started && in.Restart && (s.Running || startsAgain):
		if err := in.restart(ctx, s, pending, result); err != nil {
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
