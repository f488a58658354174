package powerfs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
)

// Run is the main function of `powerfs MOUNT BACKING`. It reads commands from stdin and answers
// on stdout. It serves until SIGTERM, SIGINT or an unmount, and returns the exit status.
func Run(args []string) int {
	if len(args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: powerfs MOUNT BACKING")
		return 2
	}
	if err := run(args[0], args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "powerfs:", err)
		return 1
	}
	return 0
}

func run(mountPoint, backing string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	m, err := New(mountPoint, backing)
	if err != nil {
		return err
	}
	go m.serveCommands(os.Stdin, os.Stdout) // ends with the process
	select {
	case <-ctx.Done():
		return m.Close()
	case <-m.served:
		return nil
	}
}

// Process controls a mount that another process serves. Its fault methods and Waiting call the methods
// of Mount with the same names. It is safe for concurrent use.
type Process struct {
	Dir     string // the mount point
	Backing string

	cmd    *exec.Cmd
	exited chan struct{}

	mu       sync.Mutex // allows one command at a time
	commands *json.Encoder
	answers  *json.Decoder
}

// Start mounts a file system in a new process. The main function of program must call Run.
// The error matches ErrUnavailable if FUSE can't be used here.
func Start(program, mountPoint, backing string) (*Process, error) {
	if err := Available(); err != nil {
		return nil, err
	}
	cmd := exec.Command(program, mountPoint, backing)
	cmd.Stderr = os.Stderr
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{
		Dir: mountPoint, Backing: backing, cmd: cmd, exited: make(chan struct{}),
		commands: json.NewEncoder(stdin), answers: json.NewDecoder(stdout),
	}
	go func() {
		defer close(p.exited)
		_ = p.cmd.Wait() // ProcessState has the result
	}()
	if _, err := p.Waiting(); err != nil { // the process answers when the mount serves
		return nil, errors.Join(fmt.Errorf("powerfs could not mount %s: %w", mountPoint, err), p.Close())
	}
	return p, nil
}

// Path returns a path for a data directory in the mount. The caller must create the directory and
// sync its parent.
func (p *Process) Path() string { return filepath.Join(p.Dir, "data") }

// Close kills the process and unmounts the file system. Unsynced data is lost. Programs that
// have files open get errors.
func (p *Process) Close() error {
	_ = p.cmd.Process.Kill() // fails if the process has ended already
	<-p.exited
	err := syscall.Unmount(p.Dir, syscall.MNT_DETACH)
	if err == syscall.EINVAL {
		err = nil // nothing was mounted
	}
	return err
}
