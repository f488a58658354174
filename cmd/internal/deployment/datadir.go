package deployment

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"shardstream/internal/durable"
	"shardstream/internal/lazy"
)

// The broker's unit of every release names defaultDataDir. The setting data-dir therefore turns that path into a symbolic link,
// once. No upgrade, rollback or later setting can then move a broker to an empty directory.
const (
	stateDir       = "/var/lib/shardstream"
	defaultDataDir = stateDir + "/broker"
	dataLockName   = "LOCK"

	dataDropIn       = localUnitsDir + "/shardstream-broker.service.d/cluster-install.conf"
	dataDropInFormat = `# Written by "shardstream cluster install", for the target of ` + defaultDataDir + `.
[Unit]
RequiresMountsFor=%[1]s

[Service]
ReadWritePaths=%[1]s
`
)

var (
	// plainPath matches the absolute paths that need no quoting in a unit file.
	plainPath = lazy.Regexp(`^(/[\w.@+-]+)+$`)
	// unusableDirs lists the directories that the broker's unit hides, or that a reboot empties.
	unusableDirs = []string{"/dev", "/home", "/root", "/run", "/tmp", "/var/tmp"}
)

// dataDirOf returns the setting data-dir, or "" if it is absent or names the default location.
func dataDirOf(brokerConfig []byte) string {
	dir := path.Clean(brokerService.setting(brokerConfig, "data-dir"))
	if dir == "." || dir == defaultDataDir || dir == stateDir {
		return ""
	}
	return dir
}

func checkDataDirName(dir string) error {
	switch {
	case !plainPath().MatchString(dir):
		return errors.New("want an absolute path without spaces or special characters, such as /mnt/data/shardstream")
	case isWithinAny(dir, unusableDirs) || isWithin(dir, defaultDataDir):
		return errors.New("the broker's unit can't keep data there: choose a path such as /mnt/data/shardstream")
	}
	return nil
}

// planDataDir reports whether to make defaultDataDir a link to dir, the setting data-dir. That is possible only while
// defaultDataDir is empty, is not a link yet, and the broker is stopped. Then there are two cases:
//   - dir has a broker's data, for example a restored disk. Using it needs --take-over.
//   - dir is new, and the broker has never run. A broker that has run may have data even if none is visible, because its disk
//     may be unmounted, so it only gets a warning.
func (in Installer) planDataDir(dir string, broker *server, hasRun bool, warnings *Warnings) (link bool, _ error) {
	current, wanted := filepath.Join(in.Root, defaultDataDir), filepath.Join(in.Root, dir)
	target, _ := os.Readlink(current)
	currentInfo, err := os.Stat(current)
	if target != "" && err != nil {
		warnings.add("the broker's data directory %s is missing: mount its disk, or see docs/deploy/cluster.md#the-data-directory", target)
	}
	wantedInfo, _ := os.Stat(wanted)
	if dir == "" || wanted == current || wanted == target || os.SameFile(currentInfo, wantedInfo) {
		return false, nil
	}
	entries, _ := os.ReadDir(current)
	canLink := target == "" && len(entries) == 0 && !broker.Running
	isRestored := hasIdentity(wanted) && (in.TakeOver || !hasIdentity(current))
	switch {
	case isRestored && !(canLink && in.TakeOver):
		return false, fmt.Errorf("data-dir %s has a broker's data, but this machine uses %s. Nothing has changed. "+
			"To use that data, stop the services, move %[2]s away, and add --take-over. Otherwise remove the setting", dir, defaultDataDir)
	case !isRestored && (hasRun || !canLink):
		warnings.add("data-dir %s applies only to new machines: this broker keeps its data in %s", dir, defaultDataDir)
		return false, nil
	}
	if err := in.checkNewDataDir(dir, broker.account); err != nil {
		return false, fmt.Errorf("data-dir %s: %w. Nothing has changed", dir, err)
	}
	return true, nil
}

// hasIdentity reports whether a directory holds a broker's data.
func hasIdentity(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "identity.json"))
	return err == nil
}

func (in Installer) checkNewDataDir(dir string, broker Account) error {
	if err := checkDataDirName(dir); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(in.Root, path.Dir(dir))); err != nil {
		return fmt.Errorf("%w: mount the disk first, or run 'install -d -o %s %s'", err, brokerUser, dir)
	}
	entries, err := os.ReadDir(filepath.Join(in.Root, dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	hasFiles := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
	if hasFiles && !hasIdentity(filepath.Join(in.Root, dir)) {
		return errors.New("the directory has files that are not a broker's: name a new directory below it")
	}
	if in.mayBeUnmounted(dir, broker) {
		return fmt.Errorf("it is on the root file system: mount the disk first. To keep the records there anyway, run "+
			"'install -d -o %s %s'", brokerUser, dir)
	}
	return nil
}

// mayBeUnmounted reports whether dir is on the root file system, where a later mount of the data disk would hide the records.
// If the broker's user already owns dir, the operator has chosen that place on purpose.
func (in Installer) mayBeUnmounted(dir string, broker Account) bool {
	var info syscall.Stat_t
	if syscall.Stat(filepath.Join(in.Root, dir), &info) != nil {
		return in.isOnRootFileSystem(path.Dir(dir))
	}
	return int(info.Uid) != broker.UID && in.isOnRootFileSystem(dir)
}

func (in Installer) isOnRootFileSystem(dir string) bool {
	var root, info syscall.Stat_t
	return syscall.Stat(in.Root, &root) == nil && syscall.Stat(filepath.Join(in.Root, dir), &info) == nil && root.Dev == info.Dev
}

// linkDataDir creates dir, lets the broker's unit write there, and makes defaultDataDir a link to it. It creates the link last,
// so that the next run repeats all steps after an interruption.
func (in Installer) linkDataDir(ctx context.Context, dir string, broker Account, result *Result) error {
	target, link := filepath.Join(in.Root, dir), filepath.Join(in.Root, defaultDataDir)
	for _, dir := range []string{filepath.Dir(link), target} {
		if err := makePublicDir(dir); err != nil {
			return err
		}
		if err := errors.Join(os.Chmod(dir, 0o700), os.Chown(dir, broker.UID, broker.GID)); err != nil {
			return err
		}
	}
	if err := in.writeDataDropIn(ctx, dir, result); err != nil {
		return err
	}
	if err := syscall.Rmdir(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("can't replace %s with a link to data-dir: %w", link, err)
	}
	if err := os.Symlink(target, link); err != nil {
		return err
	}
	if in.isOnRootFileSystem(dir) {
		result.Warnings.add("data-dir %s is on the root file system: a disk that you mount there later would hide the records", dir)
	}
	return durable.SyncDir(filepath.Dir(link))
}

// lacksDataDropIn detects a linked broker whose next start would find its data in dir read-only, as after "systemctl revert".
func (in Installer) lacksDataDropIn(broker *server) (dir string, lacks bool) {
	target, _ := os.Readlink(filepath.Join(in.Root, defaultDataDir))
	dir = path.Join("/", strings.TrimPrefix(target, in.Root))
	if !path.IsAbs(target) || checkDataDirName(dir) != nil || broker.Writable == nil || isWithinAny(dir, broker.Writable) {
		return dir, false
	}
	_, err := os.Stat(filepath.Join(in.Root, dataDropIn))
	return dir, errors.Is(err, fs.ErrNotExist)
}

func (in Installer) writeDataDropIn(ctx context.Context, dir string, result *Result) error {
	dropIn := filepath.Join(in.Root, dataDropIn)
	if err := makePublicDir(filepath.Dir(dropIn)); err != nil {
		return err
	}
	if err := durable.Replace(dropIn, fmt.Appendf(nil, dataDropInFormat, dir), func(f *os.File) error { return f.Chmod(0o644) }); err != nil {
		return err
	}
	result.Written = append(result.Written, dropIn)
	return in.System.Reload(ctx)
}
