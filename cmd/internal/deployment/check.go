package deployment

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"shardstream/cmd/internal/cli"
)

const checkTimeout = time.Minute

// preview describes ConfigDir as it would be after an installation.
type preview struct {
	base    string            // the current ConfigDir, or "" on the workstation
	tempDir string            // "" for the default
	names   []string          // the files of the bundle, and those that it removes
	changes map[string][]byte // nil removes a file
}

// check runs a server's own startup checks in a child process, with the unit's user, arguments and environment. The child
// sees a temporary directory in place of ConfigDir. The report is usable even if the checks fail.
func (p preview) check(ctx context.Context, s service, u Unit, user Account) (cli.StartupReport, error) {
	report := cli.StartupReport{AdminAddress: s.adminAddress}
	dir, err := os.MkdirTemp(p.tempDir, "shardstream-check-")
	if err != nil {
		return report, err
	}
	defer removeAtExit(dir)()
	staged := stage{preview: p, dir: filepath.Join(dir, "etc"), service: s, user: user}
	if err := staged.addDir("."); err != nil {
		return report, err
	}
	if err := os.Chown(dir, user.UID, -1); err != nil { // only now can the service's user enter
		return report, err
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	cmd, err := staged.command(ctx, u)
	if err != nil {
		return report, err
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	_ = json.Unmarshal([]byte(staged.restorePaths(string(stdout))), &report) // a syntax error in the settings leaves no report
	if err != nil {
		return report, serverError(staged.restorePaths(stderr.String()), err)
	}
	if report.AuditFile != "" && u.Writable != nil && !isWithinAny(report.AuditFile, u.Writable) {
		if target, _ := filepath.EvalSymlinks(filepath.Dir(report.AuditFile)); !isWithinAny(target, u.Writable) {
			return report, fmt.Errorf("--audit-log %s: the unit makes that directory read-only: add it to ReadWritePaths in a drop-in file", report.AuditFile)
		}
	}
	return report, nil
}

// removeAtExit returns a function that removes a directory with secrets. If this process is killed before that call, a shell
// notices that its input has closed, and removes the directory instead. The container image has no shell, and goes without.
func removeAtExit(dir string) (remove func()) {
	shell := exec.Command("/bin/sh", "-c", `trap '' HUP INT TERM; read -r _; command -p rm -rf -- "$1"`, "sh", dir)
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // out of reach of the terminal's signals
	input, err := shell.StdinPipe()
	started := err == nil && shell.Start() == nil
	return func() {
		_ = os.RemoveAll(dir)
		if started {
			_ = input.Close()
			_ = shell.Wait()
		}
	}
}

// serverError extracts the error from a server's stderr. After its log, a server prints "shardstream COMMAND: ERROR", which for
// a usage error ends with a pointer to --help.
func serverError(stderr string, exit error) error {
	_, last, found := strings.Cut("\n"+stderr, "\nshardstream")
	if !found {
		return fmt.Errorf("its startup check failed (%v) %s", exit, strings.TrimSpace(stderr))
	}
	_, last, _ = strings.Cut(last, ": ")
	last, _, _ = strings.Cut(last, " (see 'shardstream ")
	return errors.New(strings.TrimSpace(last))
}

// stage is a preview on disk, for one service: a temporary copy of ConfigDir with the changes applied. Unchanged entries are
// mostly links to the real ones. Paths below ConfigDir in files, arguments and environment variables are redirected to the
// copy.
type stage struct {
	preview
	dir     string
	service service
	user    Account
}

func (s stage) redirectPaths(text string) string {
	return strings.ReplaceAll(text, ConfigDir+"/", s.dir+"/")
}

func (s stage) restorePaths(text string) string { return strings.ReplaceAll(text, s.dir, ConfigDir) }

// addDir creates a directory that has files of the bundle, with its current and future entries.
func (s stage) addDir(dir string) error {
	staged := filepath.Join(s.dir, dir)
	if err := os.Mkdir(staged, 0o755); err != nil {
		return err
	}
	names, err := s.entriesOf(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := s.add(name); err != nil {
			return err
		}
	}
	if info, err := os.Stat(filepath.Join(s.base, dir)); s.base != "" && err == nil {
		return copyAccess(staged, info)
	}
	return nil
}

func (s stage) entriesOf(dir string) (names []string, _ error) {
	if s.base != "" {
		entries, err := os.ReadDir(filepath.Join(s.base, dir))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			names = append(names, path.Join(dir, e.Name()))
		}
	}
	for _, name := range s.names {
		for ; name != "."; name = path.Dir(name) {
			if path.Dir(name) == dir {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (s stage) add(name string) error {
	content, changes := s.changes[name]
	switch {
	case slices.ContainsFunc(s.names, func(other string) bool { return strings.HasPrefix(other, name+"/") }):
		return s.addDir(name)
	case !changes:
		return s.addUnchanged(name)
	case content == nil || ownerOf(name) != s.service.user: // the service can't read the other service's files
		return nil
	}
	if err := s.write(name, content); err != nil {
		return err
	}
	return os.Chown(filepath.Join(s.dir, name), s.user.UID, -1)
}

// addUnchanged links to an entry of the machine, or copies it if it names paths that must be redirected.
func (s stage) addUnchanged(name string) error {
	current, staged := filepath.Join(s.base, name), filepath.Join(s.dir, name)
	info, err := os.Stat(current)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxBundleSize {
		return os.Symlink(current, staged)
	}
	content, err := os.ReadFile(current)
	if err != nil || !bytes.Contains(content, []byte(ConfigDir)) {
		return os.Symlink(current, staged)
	}
	if err := s.write(name, content); err != nil {
		return err
	}
	return copyAccess(staged, info)
}

func (s stage) write(name string, content []byte) error {
	return os.WriteFile(filepath.Join(s.dir, name), []byte(s.redirectPaths(string(content))), 0o600)
}

func copyAccess(path string, from fs.FileInfo) error {
	owner := from.Sys().(*syscall.Stat_t)
	return errors.Join(os.Chown(path, int(owner.Uid), int(owner.Gid)), os.Chmod(path, from.Mode().Perm()))
}

// command returns the child process. It inherits none of the caller's environment variables.
func (s stage) command(ctx context.Context, u Unit) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if runtime.GOOS == "linux" {
		program = "/proc/self/exe" // works even if the user can't enter the binary's directory
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Dir = "/"
	if s.user.UID != os.Geteuid() {
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: uint32(s.user.UID), Gid: uint32(s.user.GID), Groups: s.user.Groups},
		}
	}
	environment, _ := os.ReadFile(filepath.Join(s.dir, s.service.environmentFile())) // the file is optional
	server := s.service.command(u, s.restorePaths(string(environment)))
	for _, variable := range slices.Concat([]string{"HOME=" + s.user.Home}, server.Environment, []string{"AWS_EC2_METADATA_DISABLED=true"}) {
		cmd.Env = append(cmd.Env, s.redirectPaths(variable))
	}
	for _, arg := range server.Args {
		cmd.Args = append(cmd.Args, s.redirectPaths(arg))
	}
	if onWorkstation := s.base == ""; onWorkstation && s.service == brokerService {
		cmd.Args = append(cmd.Args, "--data-dir", filepath.Join(s.dir, "data")) // a broker on this machine is another node
	}
	cmd.Args = append(cmd.Args, cli.StartupCheckFlag)
	return cmd, nil
}
