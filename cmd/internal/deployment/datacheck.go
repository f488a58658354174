package deployment

import (
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"shardstream/internal/loss"
)

// These checks keep a loop of "cluster install --restart" from moving one broker after another to an empty directory or an old copy.

// checkProcesses detects a running server that was started by an earlier version of its unit, and would not get its data or
// keys back after a restart. A unit that runs another program, such as a wrapper script, hides both, which counts as a loss
// too.
func (in Installer) checkProcesses(servers []*server, warnings *Warnings) error {
	var losses []loss.Loss
	for _, s := range servers {
		if s.wasStable && s.process.Server == nil {
			losses = append(losses, loss.Named(loss.Unchecked,
				"%s still runs under a wrapper, so this command can't see which data and keys it uses. See %s", s.unitName(), manualUnits))
		}
		if s.process.DataLock == nil {
			continue
		}
		if err := in.checkUnitLeadsTo(s.process.DataLock, s); err != nil {
			losses = append(losses, loss.Named(lostDataDir,
				"%s would restart without its data: %v. Its next start uses this unit in any case. See %s", s.unitName(), err, manualUnits))
		}
	}
	if err := loss.Check(losses, in.AcceptLoss); err != nil {
		return err
	}
	for _, l := range losses {
		warnings.add("%s", l.Cause)
	}
	return nil
}

// checkRestartingBroker reports a broker that systemd was restarting, and that checkProcesses could not check. It runs
// last, because the new files may repair the broker. It also runs after an error, because the units were reloaded anyway.
func (in Installer) checkRestartingBroker(broker *server, warnings *Warnings) error {
	if !broker.Running || broker.wasStable || broker.process.DataLock != nil {
		return nil
	}
	problem := broker.unitName() + " was restarting by itself, or had only just started, so this command can't see which data it has had"
	if !in.accepts(loss.Unchecked) {
		return fmt.Errorf("%s: check that %s has that data, and add --accept-loss %s", problem, defaultDataDir, loss.Unchecked)
	}
	warnings.add("%s", problem)
	return nil
}

// checkUnitLeadsTo returns an error unless the packaged unit's data directory has the lock file that the running broker holds,
// and the unit lets the broker write there.
func (in Installer) checkUnitLeadsTo(lock *DataLock, broker *server) error {
	if !lock.isSameFile(statDataLock(filepath.Join(in.Root, defaultDataDir, dataLockName))) {
		return fmt.Errorf("the running broker does not use %s", defaultDataDir)
	}
	if broker.Writable == nil {
		return nil
	}
	var writable []string
	for _, name := range broker.Writable {
		writable = append(writable, in.resolve(name))
	}
	dir := in.resolve(defaultDataDir)
	if _, willBeRestored := in.lacksDataDropIn(broker); willBeRestored {
		writable = append(writable, dir)
	}
	for _, name := range []string{".", "journal", "raft", "shards"} {
		if target := in.resolve(path.Join(dir, name)); !isWithinAny(target, writable) {
			return fmt.Errorf("the unit makes %s read-only: add it to ReadWritePaths in a drop-in file", target)
		}
	}
	return nil
}

// resolve follows the symbolic links in a path of the machine. It returns a missing path unchanged.
func (in Installer) resolve(name string) string {
	root, errRoot := filepath.EvalSymlinks(filepath.Join(in.Root, "/"))
	target, err := filepath.EvalSymlinks(filepath.Join(in.Root, name))
	if errRoot != nil || err != nil {
		return name
	}
	return path.Join("/", strings.TrimPrefix(target, root))
}
