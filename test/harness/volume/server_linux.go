package volume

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
	"time"

	"golang.org/x/sys/unix"

	"shardstream/test/harness/cluster"
)

// serverVariable is the environment variable with the directory of the volume that this process serves.
const serverVariable = "VOLUME_SERVE"

// ServeIfChild serves a volume and exits if Mount has started this process. A program that uses Mount must call it first.
//
// The server prints the number of its device, and then reads limits from stdin. When stdin ends, it removes the volume,
// so nothing remains even if its parent is killed.
func ServeIfChild() {
	dir := os.Getenv(serverVariable)
	if dir == "" {
		return
	}
	signal.Ignore(unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGPIPE)
	if err := unix.Setpriority(unix.PRIO_PGRP, 0, -20); err != nil {
		fmt.Fprintf(os.Stderr, "Without a higher priority, a volume's latency grows under CPU load: %v\n", err)
	}
	if err := serveOnNewDevice(dir); err != nil {
		fmt.Fprintf(os.Stderr, "volume %s: %v\n", dir, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serveOnNewDevice(dir string) error {
	device, err := addLoopDevice()
	if err != nil {
		return err
	}
	err = serve(dir, device)

	// The device is busy while another process, such as udev, has it open.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	errRemove := cluster.Poll(ctx, cluster.RequestPause, func(context.Context) error { return device.remove() })
	return errors.Join(err, errRemove)
}

// serve returns when stdin has ended and the volume's last file is closed.
func serve(dir string, device loopDevice) error {
	var q queue
	file := dir + ".image"
	server, err := mountImage(file, &q)
	if err != nil {
		return fmt.Errorf("mounting FUSE: %w", err)
	}
	var serving sync.WaitGroup
	serving.Go(server.Serve)
	defer serving.Wait()
	defer unix.Unmount(file, unix.MNT_DETACH)

	if err := mountExt4(dir, device, file); err != nil {
		return err
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	if err := os.Remove(filepath.Join(dir, "lost+found")); err != nil { // Kafka rejects it
		return err
	}
	fmt.Println(device)

	var limits Limits
	for input := json.NewDecoder(os.Stdin); input.Decode(&limits) == nil; {
		q.setLimits(limits)
	}
	q.setLimits(Limits{}) // unmounting writes all dirty pages
	return nil
}

func mountExt4(dir string, device loopDevice, file string) error {
	attached, err := device.attach(file)
	if err != nil {
		return err
	}
	defer attached.Close()
	if err := device.configureQueue(); err != nil {
		return err
	}
	// A new image has only zeros, so nothing needs initialization.
	format := exec.Command("mkfs.ext4", "-q", "-T", "largefile", "-O", "^resize_inode",
		"-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", device.path())
	if out, err := format.CombinedOutput(); err != nil {
		return fmt.Errorf("mkfs.ext4: %w: %s", err, out)
	}
	return os.NewSyscallError("mount", unix.Mount(device.path(), dir, "ext4", 0, "noinit_itable"))
}
