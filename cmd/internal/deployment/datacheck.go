package deployment

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// These checks keep a loop of "cluster install --restart" from moving one broker after another to an empty directory.

// checkRunningBroker detects a changed or reverted unit, with which a running broker would not get its data back.
func (in Installer) checkRunningBroker(ctx context.Context, broker *server, warnings *Warnings) error {
	process, err := in.System.Process(ctx, broker.unitName())
	if err != nil || process.DataLock == nil || broker.ArgsUnknown {
		return err
	}
	switch err := in.checkUnitLeadsTo(process.DataLock, broker); {
	case err == nil:
	case in.Restart && !in.SkipStartupCheck:
		return fmt.Errorf("%s would restart without its data: %w. Nothing has changed. See %s", broker.unitName(), err, manualChecks)
	default:
		warnings.add("%s may restart without its data: %v", broker.unitName(), err)
	}
	return nil
}

// checkUnitLeadsTo returns an error unless the broker's unit names the directory of a lock file, and lets the broker write there.
func (in Installer) checkUnitLeadsTo(lock fs.FileInfo, broker *server) error {
	dir := in.nextDataDir(broker)
	if next, _ := os.Stat(filepath.Join(in.Root, dir, dataLockName)); !os.SameFile(lock, next) {
		return fmt.Errorf("the running broker does not use %s: check the unit's --data-dir", dir)
	}
	if broker.Writable == nil {
		return nil
	}
	var writable []string
	for _, name := range broker.Writable {
		writable = append(writable, in.resolve(name))
	}
	for _, bind := range broker.Binds {
		writable = append(writable, in.resolve(bind.Source))
	}
	dir = in.resolve(dir)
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

// checkExitedBroker returns an error unless a broker without a process would find data at its next start.
func (in Installer) checkExitedBroker(broker *server, warnings *Warnings) error {
	var problem string
	switch dir := in.nextDataDir(broker); {
	case broker.ArgsUnknown:
		problem = "a wrapper or a variable in its unit hides its data directory"
	case !hasIdentity(filepath.Join(in.Root, dir)):
		problem = dir + " has no broker's data"
	default:
		return nil
	}
	if in.SkipStartupCheck {
		warnings.add("%s may restart without its data: %s", broker.unitName(), problem)
		return nil
	}
	return fmt.Errorf("%s was not started: %s. Check the unit's --data-dir and its mounts. If they are correct, run 'systemctl start %[1]s'",
		broker.unitName(), problem)
}

// checkDataUnchanged compares a restarted broker with its previous process. It covers the units whose data directory can't be
// predicted, such as those with a wrapper.
func (in Installer) checkDataUnchanged(ctx context.Context, s *server, previous Process, warnings *Warnings) error {
	current, err := in.System.Process(ctx, s.unitName())
	if err != nil || previous.DataLock == nil || current.DataLock == nil || os.SameFile(previous.DataLock, current.DataLock) {
		return err
	}
	if in.SkipStartupCheck {
		warnings.add("%s has restarted with another data directory", s.unitName())
		return nil
	}
	return fmt.Errorf("%s has restarted with another data directory: check its unit before you restart another broker; see %s",
		s.unitName(), manualChecks)
}

// nextDataDir returns the path of the machine at which the broker's next start looks for its data.
func (in Installer) nextDataDir(broker *server) string {
	dir := broker.report.DataDir
	if !path.IsAbs(dir) {
		dir = path.Join("/", broker.WorkingDir, dir)
	}
	return in.followBinds(dir, broker.Binds)
}

// followBinds returns the path of the machine that a server with these bind mounts sees at dir. A mount above dir hides a
// symbolic link at dir, so it applies before the link is followed.
func (in Installer) followBinds(dir string, binds []Bind) string {
	for _, name := range []string{path.Join(in.resolve(path.Dir(dir)), path.Base(dir)), in.resolve(dir)} {
		if source, found := in.bindSource(name, binds); found {
			return source
		}
	}
	return dir
}

// bindSource translates a path through the innermost bind mount that contains it.
func (in Installer) bindSource(name string, binds []Bind) (source string, found bool) {
	innermost := ""
	for _, bind := range binds {
		if _, err := os.Stat(filepath.Join(in.Root, bind.Source)); err != nil && bind.Optional {
			continue
		}
		if target := in.resolve(bind.Target); isWithin(name, target) && len(target) > len(innermost) {
			innermost = target
			source = path.Join(bind.Source, strings.TrimPrefix(name, target))
		}
	}
	return source, innermost != ""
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
