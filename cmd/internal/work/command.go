package work

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/cmd/internal/sdk"
	"shardstream/internal/child"
)

// killAfter is the time from SIGTERM to SIGKILL.
const killAfter = 5 * time.Second

// Command runs a program for each record. Each run has its own process group, so Ctrl-C does not
// reach the program, and one signal reaches all processes that the program has started.
type Command struct {
	Args           []string
	Stdout, Stderr io.Writer // shared by all runs
	Guard          io.Writer // the input of child.Guard, which runs in another process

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
	// The names lack the prefix SHARDSTREAM_, with which they could set flags of a nested shardstream command.
	cmd.Env = append(os.Environ(),
		"RECORD_ID="+*r.RecordId,
		"RECORD_KEY="+strings.ReplaceAll(aws.ToString(r.PartitionKey), "\x00", "\uFFFD"), // exec refuses NUL
		fmt.Sprint("RECORD_RECEIVE_COUNT=", *r.ReceiveCount))
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = killAfter
	release, err := child.StartGroup(cmd, c.Guard)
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
	// After one success, the program evidently exists, so these statuses count as an ordinary failure of the record.
	case (status == 126 || status == 127) && !c.succeeded.Load():
		return fmt.Errorf("%w: %w, which a shell returns if a program is missing or not executable", ErrCannotRun, err)
	}
	return err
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
