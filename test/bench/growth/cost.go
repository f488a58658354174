//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A cost is what the servers have used.
type cost struct {
	processor float64 // seconds, of all servers
	gateway   float64 // the part of processor that the server of the Kinesis API has used
	read      float64 // bytes from files, cached or not, and from sockets
	written   float64 // bytes to the disk
}

// used returns the cost since the servers' start.
func (s *system) used() (c cost, err error) {
	for _, pid := range s.group.PIDs() {
		// This is the clock of clock_getcpuclockid(3). The 10 ms of /proc/PID/stat are too coarse for idle servers.
		var t unix.Timespec
		errClock := unix.ClockGettime(int32(^pid<<3|2), &t)
		counters, errIO := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
		if err := cmp.Or(errIO, errClock); err != nil {
			return c, fmt.Errorf("a server has ended: %w", err)
		}
		c.gateway = time.Duration(t.Nano()).Seconds()
		c.processor += c.gateway
		c.read += valueOf(counters, "rchar:")
		c.written += valueOf(counters, "write_bytes:")
	}
	return c, nil
}

// valueOf returns the number after name in lines of names and numbers, or NaN if no line has that name.
func valueOf(lines []byte, name string) float64 {
	for line := range strings.Lines(string(lines)) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			if v, err := strconv.ParseFloat(strings.TrimSpace(rest), 64); err == nil {
				return v
			}
		}
	}
	return math.NaN()
}

// costOf returns the cost while f runs, which takes about d. name is for the profiles' files; if it is empty, there are none.
func (s *system) costOf(ctx context.Context, name string, d time.Duration, f func() error) (cost, error) {
	awaitProfiles := func() error { return nil }
	if s.profile != "" && name != "" {
		awaitProfiles = s.group.Profile(ctx, filepath.Join(*profiles, s.profile+"-"+name), d)
	}
	a, errBefore := s.used()
	err := f()
	b, errAfter := s.used()
	return cost{b.processor - a.processor, b.gateway - a.gateway, b.read - a.read, b.written - a.written},
		cmp.Or(ctx.Err(), errBefore, errAfter, err, awaitProfiles())
}
