// Package child starts programs in process groups that die with this process, even if it is killed.
//
// A killed process can't clean up, so a second process does that: the guard. It reads a pipe from this process, and acts when the
// kernel closes that pipe. Each line in the pipe is one of these:
//
//	1234 true     the process group 1234 has started
//	1234 false    it has ended
//	"/tmp/dir"    a directory to remove at the end, as a quoted Go string
package child

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

// StartGroup starts a program in its own process group, and tells the guard. The same goroutine must
// call release after the program has ended.
func StartGroup(cmd *exec.Cmd, guard io.Writer) (release func(), err error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	dieWithThread(cmd.SysProcAttr) // covers the time until the guard knows the group
	runtime.LockOSThread()         // Linux kills the child when the thread that has started it ends, so keep that thread
	if err := cmd.Start(); err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	tellGuard(guard, cmd.Process.Pid, true)
	return func() {
		tellGuard(guard, cmd.Process.Pid, false)
		runtime.UnlockOSThread()
	}, nil
}

// StartGuard starts this program again with arguments that make it call Guard. It returns the
// guard's input, and a function that ends the guard.
func StartGuard(args ...string) (input io.Writer, stop func(), err error) {
	program, err := ownProgram()
	if err != nil {
		return nil, nil, fmt.Errorf("can't find this program's own file: %w", err)
	}
	cmd := exec.Command(program, args...)
	cmd.Args[0], cmd.Env = os.Args[0], []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	pipe, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("can't start the process that guards the commands: %w", err)
	}
	return pipe, func() {
		pipe.Close()
		_ = cmd.Wait() // no command runs any more
	}, nil
}

// tellGuard writes to a guard's input that a process group has started or ended.
func tellGuard(input io.Writer, group int, runs bool) { fmt.Fprintln(input, group, runs) }

// Guard reads which process groups start and end, and kills the remaining ones when its input ends. The kernel closes that input
// when the process that has started the guard dies, even by SIGKILL. Without the guard, the children of a script that handles a
// queue's record would continue while another worker receives that record.
func Guard(input io.Reader) {
	groups := map[int]bool{}
	var dirs []string
	for lines := bufio.NewScanner(input); lines.Scan(); {
		if dir, err := strconv.Unquote(lines.Text()); err == nil {
			dirs = append(dirs, dir)
			continue
		}
		group, runs := 0, false
		if _, err := fmt.Sscan(lines.Text(), &group, &runs); err != nil {
			break
		}
		if runs && group > 1 { // kill(0) would hit the guard's own group, and kill(-1) all processes
			groups[group] = true
		} else {
			delete(groups, group)
		}
	}
	for group := range groups {
		_ = syscall.Kill(-group, syscall.SIGKILL) // fails if the group is empty
	}
	for _, dir := range dirs {
		removeDir(dir)
	}
}

// RemoveAtEnd tells a guard to remove a directory when its input ends.
func RemoveAtEnd(guard io.Writer, dir string) { fmt.Fprintln(guard, strconv.Quote(dir)) }

// removeDir retries, because a process that is being killed may still create a file.
func removeDir(dir string) {
	const attempts, pause = 10, 100 * time.Millisecond
	for range attempts {
		if os.RemoveAll(dir) == nil {
			return
		}
		time.Sleep(pause)
	}
}
