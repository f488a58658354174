package work

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/cmd/internal/sdk"
)

// killAfter is the time from SIGTERM to SIGKILL.
const killAfter = 5 * time.Second

// Command runs a program for each record. Each run has its own process group, so Ctrl-C does not
// reach the program, and one signal reaches all processes that the program has started.
type Command struct {
	Args           []string
	Stdout, Stderr io.Writer // shared by all runs
	Guard          io.Writer // the input of Guard, which runs in another process

	succeeded atomic.Bool
}

// Handle runs the program for a record, and returns nil if its exit status is 0.
func (c *Command) Handle(ctx context.Context, r sdk.QueueRecord) error {
	stdin, err := recordFile(r.Data)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCannotRun, err)
	}
	defer stdin.Close()
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, c.Stdout, c.Stderr
	// With the prefix SHARDSTREAM_, these variables could set flags of a nested shardstream command.
	cmd.Env = append(os.Environ(),
		"RECORD_ID="+*r.RecordId,
		"RECORD_KEY="+strings.ReplaceAll(aws.ToString(r.PartitionKey), "\x00", "\uFFFD"), // exec refuses NUL
		fmt.Sprint("RECORD_RECEIVE_COUNT=", *r.ReceiveCount))
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = killAfter
	release, err := StartGroup(cmd, c.Guard)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCannotRun, err)
	}
	defer release()
	err = cmd.Wait()
	switch status := cmd.ProcessState.ExitCode(); {
	case ctx.Err() != nil:
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if the group is empty
	case status == 0:
		c.succeeded.Store(true)
		return nil
	case (status == 126 || status == 127) && !c.succeeded.Load():
		return fmt.Errorf("%w: %w, which a shell returns if a program is missing or not executable", ErrCannotRun, err)
	}
	return err
}

// StartGroup starts a program in its own process group, and tells the guard. The same goroutine must
// call release after the program has ended.
func StartGroup(cmd *exec.Cmd, guard io.Writer) (release func(), err error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	dieWithThread(cmd.SysProcAttr) // covers the time until the guard knows the group
	runtime.LockOSThread()
	if err := cmd.Start(); err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	TellGuard(guard, cmd.Process.Pid, true)
	return func() {
		TellGuard(guard, cmd.Process.Pid, false)
		runtime.UnlockOSThread()
	}, nil
}

// recordFile returns a file without a path that contains data. A pipe would end early if the worker
// dies, or if a child outlives the program. Its reader would then mistake a part for the whole record.
func recordFile(data []byte) (*os.File, error) {
	f, err := unnamedFile()
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt(data, 0); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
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

// TellGuard writes to a guard's input that a process group has started or ended.
func TellGuard(input io.Writer, group int, runs bool) { fmt.Fprintln(input, group, runs) }

// Guard reads which process groups start and end, and kills the remaining ones when its input ends.
// The kernel closes that input when the worker dies, even by SIGKILL. Without the guard, the children
// of a script would continue while another worker receives their record.
func Guard(input io.Reader) {
	groups := map[int]bool{}
	for {
		group, runs := 0, false
		if _, err := fmt.Fscanln(input, &group, &runs); err != nil {
			break
		}
		if runs && group > 1 { // to kill, 0 and -1 mean other processes
			groups[group] = true
		} else {
			delete(groups, group)
		}
	}
	for group := range groups {
		_ = syscall.Kill(-group, syscall.SIGKILL) // fails if the group is empty
	}
}
