package volume

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const loopControl = "/dev/loop-control"

// A loopDevice is the number of a loop device.
type loopDevice int

func (d loopDevice) path() string { return fmt.Sprintf("/dev/loop%d", d) }

func (d loopDevice) attribute(name string) string {
	return fmt.Sprintf("/sys/block/loop%d/%s", d, name)
}

// addLoopDevice creates a device. It does not take a free one, because a device keeps its queue settings.
func addLoopDevice() (loopDevice, error) {
	const anyNumber = -1
	return controlLoopDevice(unix.LOOP_CTL_ADD, anyNumber)
}

func (d loopDevice) remove() error {
	_, err := controlLoopDevice(unix.LOOP_CTL_REMOVE, d)
	return err
}

func controlLoopDevice(request uintptr, d loopDevice) (loopDevice, error) {
	control, err := os.OpenFile(loopControl, os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	defer control.Close()
	number, _, errno := unix.Syscall(unix.SYS_IOCTL, control.Fd(), request, uintptr(d))
	if errno != 0 {
		return 0, fmt.Errorf("%s: %w", loopControl, errno)
	}
	return loopDevice(number), nil
}

// attach gives the device a backing file, and returns the open device. The kernel detaches the backing file
// as soon as the device is neither open nor mounted.
func (d loopDevice) attach(file string) (*os.File, error) {
	backing, err := unix.Open(file, unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0) // os.OpenFile would poll this process's FUSE server
	if err != nil {
		return nil, fmt.Errorf("opening %s: %w", file, err)
	}
	defer unix.Close(backing)
	device, err := os.OpenFile(d.path(), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	config := unix.LoopConfig{Fd: uint32(backing), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_DIRECT_IO | unix.LO_FLAGS_AUTOCLEAR}}
	if err := unix.IoctlLoopConfigure(int(device.Fd()), &config); err != nil {
		device.Close()
		return nil, fmt.Errorf("configuring %s: %w", d.path(), err)
	}
	return device, nil
}

// configureQueue gives the device the settings of a cloud volume.
func (d loopDevice) configureQueue() error {
	set := func(name, value string) error { return os.WriteFile(d.attribute("queue/"+name), []byte(value), 0) }
	return errors.Join(
		set("scheduler", "none"),
		set("write_cache", "write through"),
		set("max_sectors_kb", strconv.Itoa(maxRequest>>10)),
		set("nr_requests", strconv.Itoa(queueDepth)),
		set("read_ahead_kb", "128"),
	)
}
