package volume

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// isolatedVariable is the environment variable that marks a process in the namespace of Isolate.
const isolatedVariable = "VOLUME_ISOLATED"

// Available returns an error if this machine cannot mount volumes.
func Available() error {
	if os.Geteuid() != 0 {
		return errors.New("only root can mount volumes")
	}
	for _, device := range []string{"/dev/fuse", loopControl} {
		if _, err := os.Stat(device); err != nil {
			return err
		}
	}
	_, err := exec.LookPath("mkfs.ext4")
	return err
}

// Isolate executes this program again in a private mount namespace, where Isolate returns nil.
func Isolate() error {
	if os.Getenv(isolatedVariable) != "" {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	runtime.LockOSThread() // only this thread enters the namespace
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("creating a mount namespace: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("making the mount namespace private: %w", err)
	}
	return unix.Exec(program, os.Args, append(os.Environ(), isolatedVariable+"=1"))
}

// A Volume is a mounted file system.
type Volume struct {
	server *exec.Cmd
	input  io.WriteCloser
	device loopDevice
}

// Mount creates dir and the empty file DIR.image, and mounts a volume without limits on dir. The caller must close it.
func Mount(dir string) (_ *Volume, err error) {
	if os.Getenv(isolatedVariable) == "" {
		return nil, errors.New("volume.Isolate must precede volume.Mount")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	v := &Volume{server: exec.Command("/proc/self/exe")}
	v.server.Env = append(os.Environ(), serverVariable+"="+dir)
	v.server.Stderr = os.Stderr
	v.server.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it must outlive the processes that use the volume
	v.input, err = v.server.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := v.server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := v.server.Start(); err != nil {
		return nil, err
	}
	if _, err := fmt.Fscan(output, &v.device); err != nil {
		return nil, errors.Join(fmt.Errorf("mounting a volume on %s: %w", dir, err), v.Close())
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return v, nil
}

// SetLimits sends new limits to the volume's server.
func (v *Volume) SetLimits(l Limits) error { return json.NewEncoder(v.input).Encode(l) }

// Counters holds the completed I/O of a device.
type Counters struct{ Requests, ReadBytes, WrittenBytes float64 }

// Counters returns the kernel's counters of the volume's device.
func (v *Volume) Counters() (Counters, error) {
	const sector = 512
	stat, err := os.ReadFile(v.device.attribute("stat"))
	if err != nil {
		return Counters{}, err
	}
	var reads, readSectors, writes, writtenSectors, unused float64
	_, err = fmt.Sscan(string(stat), &reads, &unused, &readSectors, &unused, &writes, &unused, &writtenSectors)
	return Counters{Requests: reads + writes, ReadBytes: readSectors * sector, WrittenBytes: writtenSectors * sector}, err
}

// Close discards the volume and its device. It waits until none of its files is open.
func (v *Volume) Close() error { return errors.Join(v.input.Close(), v.server.Wait()) }
