package vfs

import "golang.org/x/sys/unix"

// Device returns a number that identifies the file system of a name. It follows links.
func (Disk) Device(name string) (uint64, error) {
	var s unix.Stat_t
	err := unix.Stat(name, &s)
	return uint64(s.Dev), err
}
