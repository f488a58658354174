package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// guardScript ends its process group when its standard input closes, and so also after a kill -9 of this program.
const guardScript = `trap '' TERM HUP; read -r line; kill -TERM 0; kill -CONT 0; sleep "$1"; kill -KILL 0`

// execute runs a shell command in a new process group, of which no process outlives the call. The group's guard
// holds the lock too, so that the next run waits for the processes of a killed one.
func (q qualifier) execute(ctx context.Context, command string, args []string, seed int, log, lock *os.File) error {
	env, err := q.environment()
	if err != nil {
		return err
	}
	guard := exec.Command("sh", "-c", guardScript, "sh", fmt.Sprint(q.grace.Seconds()))
	guard.SysProcAttr, guard.ExtraFiles = &syscall.SysProcAttr{Setpgid: true}, []*os.File{lock}
	alive, err := guard.StdinPipe()
	if err != nil {
		return err
	}
	if err := guard.Start(); err != nil {
		return err
	}
	cmd := exec.Command("sh", append([]string{"-c", command, "sh"}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: guard.Process.Pid}
	cmd.Env, cmd.Stdout, cmd.Stderr = append(env, "LOG="+log.Name(), fmt.Sprint("SEED=", seed)), log, log
	err = cmd.Start()
	stop := context.AfterFunc(ctx, func() { alive.Close() }) // only now, so that the guard's signals reach the command
	if err == nil {
		err = cmd.Wait()
	}
	if stop() {
		_ = syscall.Kill(-guard.Process.Pid, syscall.SIGKILL) // the group exists until the guard is waited for
	}
	_ = guard.Wait() // it always ends by SIGKILL
	return err
}

var (
	testSetting  = regexp.MustCompile(`^(SHARDSTREAM_|RAPID_|PYTEST_|MAKE|GNUMAKE|MFLAGS$|NODE_OPTIONS$|MAVEN_ARGS$)`)
	toolLocation = regexp.MustCompile(`^(HOME|TMPDIR|GOTOOLCHAIN|SHARDSTREAM_BROWSER|KUBERNETES_BIN)$|_MIRROR$`)
)

// environment returns this process's variables without those that could narrow a suite: the settings of the tests, and all that the
// makefiles read. With CI set, many tests fail for lack of a tool.
func (q qualifier) environment() ([]string, error) {
	var makefiles strings.Builder
	for file := range q.tree.modified {
		if file == "Makefile" || filepath.Ext(file) == ".mk" {
			text, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			makefiles.Write(text)
		}
	}
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !toolLocation.MatchString(name) && (testSetting.MatchString(name) || strings.Contains(makefiles.String(), "$("+name+")"))
	})
	root, err := os.Getwd()
	// The suites ci and disasters install into these folders. An empty GOFLAGS would not override `go env -w`.
	path := os.Getenv("PATH") + ":" + filepath.Join(root, ".cache/promtool/usr/bin") + ":" + filepath.Join(root, minio)
	return append(env, "CI=true", "GOFLAGS=-buildvcs=auto", "AWS_EC2_METADATA_DISABLED=true", "PATH="+path), err
}
