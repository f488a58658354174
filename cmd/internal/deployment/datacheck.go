package deployment

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"shardstream/internal/loss"
)

// These checks keep a loop of "cluster install --restart" from moving one broker after another to an empty directory or an old copy.

// checkRunningBroker detects a changed or reverted unit, with which a running broker would not get its data back.
func (in Installer) checkRunningBroker(broker *server, warnings *Warnings) error {
	if broker.firstLock == nil || broker.DataDirUnknown {
		return nil
	}
	err := in.checkUnitLeadsTo(broker.firstLock, broker)
	if err == nil {
		return nil
	}
	problem := fmt.Sprintf("%s would restart without its data: %v", broker.unitName(), err)
	moved := loss.Named(lostDataDir, "%s. Its next start uses this unit in any case. See %s", problem, manualChecks)
	if err := loss.Check([]loss.Loss{moved}, in.AcceptLoss); err != nil {
		return err
	}
	warnings.add("%s", problem)
	return nil
}

// checkRestartingBroker reports a broker that systemd was restarting, and that checkRunningBroker could not check. It runs
// last, because the new files may repair the broker. It also runs after an error, because the units were reloaded anyway.
func (in Installer) checkRestartingBroker(broker *server, warnings *Warnings) error {
	wasChecked := broker.firstLock != nil && !broker.DataDirUnknown
	if !broker.Running || broker.wasStable || wasChecked {
		return nil
	}
	problem := broker.unitName() + " was restarting by itself, or had only just started, so a changed unit may move it to another data directory"
	if !in.accepts(loss.Unchecked) {
		return fmt.Errorf("%s: check the unit's --data-dir and its mounts. If they are correct, add --accept-loss %s", problem, loss.Unchecked)
	}
	warnings.add("%s", problem)
	return nil
}

// checkUnitLeadsTo returns an error unless the broker's unit names the directory of a lock file, and lets the broker write there.
func (in Installer) checkUnitLeadsTo(lock *DataLock, broker *server) error {
	dir := in.nextDataDir(broker)
	if !in.isLockOf(lock, dir) {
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

func (in Installer) isLockOf(lock *DataLock, dir string) bool {
	return lock.isSameFile(statDataLock(filepath.Join(in.Root, dir, dataLockName), dir))
}

// failedStart records a start of the broker that has failed, so that the next installation can repeat it.
type failedStart struct {
	InvocationID string    `json:"invocationId"`
	Data         *DataLock `json:"data,omitempty"` // what the broker last ran with, if that is known
	JournalEnd   string    `json:"journalEnd"`
}

// isLatest reports whether the broker has not been started since. A later start may have used any directory.
func (f failedStart) isLatest(broker *server) bool {
	return f.InvocationID != "" && f.InvocationID == broker.InvocationID
}

func (in Installer) recordFailedStart(ctx context.Context, broker *server, data *DataLock, r *receipt) error {
	unit, err := in.System.Unit(ctx, brokerService)
	if err != nil {
		return err
	}
	r.FailedStart = failedStart{InvocationID: unit.InvocationID, Data: data, JournalEnd: in.journalEnd(broker)}
	return in.saveReceipt(*r)
}

// recordFailedFirstStart lets the next installation treat the machine as new, unless the broker may have data. It may after a
// take-over, or if systemd keeps restarting it.
func (in Installer) recordFailedFirstStart(ctx context.Context, r *receipt) error {
	unit, err := in.System.Unit(ctx, brokerService)
	if err != nil || unit.Running || in.TakeOver {
		return err
	}
	r.FailedStart = failedStart{InvocationID: unit.InvocationID}
	return in.saveReceipt(*r)
}

// journalEnd returns a digest of the file that names the journal's last frame. It reveals a copy that was restored in place.
func (in Installer) journalEnd(broker *server) string {
	content, _ := os.ReadFile(filepath.Join(in.Root, in.nextDataDir(broker), "journal", "END"))
	return digest(content)
}

// checkExitedBroker returns an error unless the next start of a broker without a process would find the data that it last had.
func (in Installer) checkExitedBroker(broker *server, failed failedStart, warnings *Warnings) error {
	var problem string
	name := lostDataDir
	switch dir := in.nextDataDir(broker); {
	case broker.DataDirUnknown:
		name, problem = loss.Unchecked, "its unit hides its data directory from this check"
	case !hasIdentity(filepath.Join(in.Root, dir)):
		problem = dir + " has no broker's data"
	case !failed.isLatest(broker) || failed.Data == nil:
		name, problem = loss.Unchecked, "this command did not see it exit, so "+dir+" may be an old copy of its data"
	case !in.isLockOf(failed.Data, dir):
		problem = dir + " is not the data directory that it had before it exited"
	case in.journalEnd(broker) != failed.JournalEnd:
		problem = "the journal in " + dir + " has changed since it exited"
	default:
		return nil
	}
	return in.refuseStart(broker, name, problem, warnings)
}

// refuseStart returns an error for a broker that may not find its data, unless the operator accepts the loss with this name.
func (in Installer) refuseStart(broker *server, name, problem string, warnings *Warnings) error {
	if in.accepts(name) {
		warnings.add("%s may restart without its data: %s", broker.unitName(), problem)
		return nil
	}
	return fmt.Errorf("%s was not restarted: %s. If the unit's --data-dir and its mounts are correct, add --accept-loss %s",
		broker.unitName(), problem, name)
}

// rememberData saves which data directory a broker has before its restart, unless an earlier restart is still unverified.
func (in Installer) rememberData(broker *server, data *DataLock, r *receipt, warnings *Warnings) error {
	if !broker.Customized && !broker.DataDirUnknown {
		return nil // checkRunningBroker has predicted the directory
	}
	if data == nil && broker.DataDirUnknown {
		return in.refuseStart(broker, loss.Unchecked, "this command can't see which data directory it uses", warnings)
	}
	r.DataBeforeRestart = cmp.Or(r.DataBeforeRestart, data)
	return in.saveReceipt(*r)
}

// checkDataUnchanged verifies the broker's last restart, in this run or an earlier one. It covers the units whose data directory
// can't be predicted, such as those with a wrapper. A broker that is not ready may not have opened its directory yet.
func (in Installer) checkDataUnchanged(ctx context.Context, r *receipt, isReady bool, warnings *Warnings) error {
	before := r.DataBeforeRestart
	if before == nil {
		return nil
	}
	process, err := in.System.Process(ctx, brokerService.unitName())
	if err != nil || process.DataLock == nil && !isReady {
		return err
	}
	if !before.isSameFile(process.DataLock) {
		change := describeDataChange(before, process.DataLock)
		if !in.accepts(change.Name) {
			return fmt.Errorf("%s: correct the unit and run 'systemctl daemon-reload && systemctl restart %s', or add --accept-loss %s",
				change.Cause, brokerService.unitName(), change.Name)
		}
		warnings.add("%s", change.Cause)
	}
	r.DataBeforeRestart = nil
	return in.saveReceipt(*r)
}

func describeDataChange(before, after *DataLock) loss.Loss {
	if after == nil {
		return loss.Named(loss.Unchecked, "this command can't see whether %s still uses %s since its restart", brokerService.unitName(), before.Dir)
	}
	detail := after.Dir + " instead of " + before.Dir
	if before.Dir == after.Dir {
		detail = after.Dir + " was replaced, or is on another mount"
	}
	return loss.Named(lostDataDir, "%s has restarted with another data directory (%s)", brokerService.unitName(), detail)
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
	if source, found := in.bindSource(path.Join(in.resolve(path.Dir(dir)), path.Base(dir)), binds); found {
		if _, err := os.Readlink(filepath.Join(in.Root, source)); err != nil {
			return source
		}
		dir = source
	}
	if source, found := in.bindSource(in.resolve(dir), binds); found {
		return source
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
