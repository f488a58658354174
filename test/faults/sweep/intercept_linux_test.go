package sweep

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"shardstream/test/harness/fileerrors"
	"shardstream/test/harness/proctest"
)

// A seccomp filter makes the kernel ask the test before each file operation of a node: see seccomp_unotify(2).

// operand describes how the first arguments of a system call name its file.
type operand int

const (
	byDescriptor operand = iota
	byPath
	byDirAndPath
)

var calls = map[uint32]struct {
	op   string
	file operand
}{
	unix.SYS_OPENAT:     {"open", byDirAndPath},
	unix.SYS_READ:       {"read", byDescriptor},
	unix.SYS_PREAD64:    {"read", byDescriptor},
	unix.SYS_FSTAT:      {"stat", byDescriptor},
	unix.SYS_NEWFSTATAT: {"stat", byDirAndPath},
	unix.SYS_STATX:      {"stat", byDirAndPath},
	unix.SYS_READLINKAT: {"stat", byDirAndPath},
	unix.SYS_STATFS:     {"stat", byPath},
	unix.SYS_GETDENTS64: {"list", byDescriptor},
	unix.SYS_MKDIRAT:    {"mkdir", byDirAndPath},
	unix.SYS_RENAMEAT:   {"rename", byDirAndPath},
	unix.SYS_RENAMEAT2:  {"rename", byDirAndPath},
	unix.SYS_LINKAT:     {"rename", byDirAndPath},
	unix.SYS_UNLINKAT:   {"remove", byDirAndPath},
	unix.SYS_FTRUNCATE:  {"truncate", byDescriptor},
	unix.SYS_TRUNCATE:   {"truncate", byPath},
	unix.SYS_WRITE:      {"write", byDescriptor},
	unix.SYS_PWRITE64:   {"write", byDescriptor},
	unix.SYS_FALLOCATE:  {"write", byDescriptor},
	unix.SYS_FSYNC:      {"sync", byDescriptor},
	unix.SYS_FDATASYNC:  {"sync", byDescriptor},
	unix.SYS_FLOCK:      {"lock", byDescriptor},
	unix.SYS_FCHMODAT:   {"chmod", byDirAndPath},
}

// filteredRole, as the first argument, makes the test binary call execFiltered.
const filteredRole = "exec-filtered"

// execFiltered installs the filter, sends its listener to descriptor 3, and becomes another program.
func execFiltered(args []string) error {
	runtime.LockOSThread()                                                       // the filter belongs to the thread
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for number := range calls {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: number, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	// Without the second flag, a signal would repeat a call that the test has counted.
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return errno
	}
	if err := errors.Join(unix.Sendmsg(3, []byte{0}, unix.UnixRights(int(listener)), nil, 0), unix.Close(3)); err != nil {
		return err
	}
	return syscall.Exec(args[0], args, os.Environ())
}

// startIntercepted is like proctest.Start, but the injector decides on each operation below dir.
func startIntercepted(t *testing.T, log string, cmd *exec.Cmd, dir string, in *fileerrors.Injector) *proctest.Process {
	t.Helper()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	defer unix.Close(pair[0])
	theirs := os.NewFile(uintptr(pair[1]), "socket")
	cmd.Path, err = os.Executable()
	must(t, err)
	cmd.Args, cmd.ExtraFiles = append([]string{cmd.Path, filteredRole}, cmd.Args...), []*os.File{theirs}
	var answering sync.WaitGroup
	t.Cleanup(answering.Wait) // runs after the cleanup that ends the process
	p := proctest.Start(t, "node", log, cmd)
	must(t, theirs.Close())

	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := unix.Recvmsg(pair[0], make([]byte, 1), control, unix.MSG_CMSG_CLOEXEC)
	if must(t, err); n == 0 {
		unavailable(t, p.Output())
	}
	messages, err := unix.ParseSocketControlMessage(control)
	must(t, err)
	listeners, err := unix.ParseUnixRights(&messages[0])
	must(t, err)
	answering.Go(func() { answer(listeners[0], dir, in) })
	if _, err := readString(uint32(cmd.Process.Pid), 0); errors.Is(err, unix.EPERM) {
		unavailable(t, err.Error())
	}
	return p
}

func unavailable(t *testing.T, why string) {
	t.Helper()
	note := "the sweep needs Linux 5.19, and the rights to install a seccomp filter and to read a child's memory: " + why
	if os.Getenv("CI") != "" {
		t.Fatal(note)
	}
	t.Skip("SKIPPED: " + note)
}

// notification is the kernel's struct seccomp_notif.
type notification struct {
	id        uint64
	thread, _ uint32
	call, _   uint32
	_         uint64
	args      [6]uint64
}

// response is the kernel's struct seccomp_notif_resp.
type response struct {
	id, _ uint64
	errno int32
	flags uint32
}

// answer lets each call continue or fail, until the process has ended.
func answer(listener int, dir string, in *fileerrors.Injector) {
	defer unix.Close(listener)
	ioctl := func(request uintptr, arg unsafe.Pointer) syscall.Errno {
		for {
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(arg)); errno != unix.EINTR {
				return errno
			}
		}
	}
	for {
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, _ = unix.Poll(ready, -1); ready[0].Revents&unix.POLLHUP != 0 {
			return
		}
		var n notification
		if ready[0].Revents&unix.POLLIN == 0 || ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) != 0 {
			continue // a signal has interrupted the poll or the call
		}
		r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		if name, err := filepath.Rel(dir, n.file()); err == nil && filepath.IsLocal(name) {
			if errno, fails := in.Check(calls[n.call].op, name).(syscall.Errno); fails {
				r = response{id: n.id, errno: -int32(errno)}
			}
		}
		_ = ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r)) // fails if the process has ended
	}
}

// file returns the path of the call's file. The result is no absolute path if the call has no file, or if
// the process has ended.
func (n *notification) file() (name string) {
	switch calls[n.call].file {
	case byPath:
		name, _ = readString(n.thread, n.args[0])
	case byDirAndPath:
		name, _ = readString(n.thread, n.args[1])
	}
	if filepath.IsAbs(name) {
		return name
	}
	opened, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", n.thread, int32(n.args[0])))
	return filepath.Join(opened, name)
}

// readString returns a C string from the memory of a node.
func readString(thread uint32, address uint64) (string, error) {
	var b [1024]byte
	_, err := unix.ProcessVMReadv(int(thread), []unix.Iovec{{Base: &b[0], Len: uint64(len(b))}}, []unix.RemoteIovec{{Base: uintptr(address), Len: len(b)}}, 0)
	text, _, _ := bytes.Cut(b[:], []byte{0})
	return string(text), err
}
