//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"shardstream/test/harness/cluster"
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
	var profiling sync.WaitGroup
	errs := make([]error, len(s.group.Nodes()))
	for i, v := range s.group.Nodes() {
		if s.profile != "" && name != "" {
			profiling.Go(func() { errs[i] = saveProfile(ctx, v, s.profile+"-"+name, d) })
		}
	}
	a, errBefore := s.used()
	err := f()
	b, errAfter := s.used()
	profiling.Wait()
	return cost{b.processor - a.processor, b.gateway - a.gateway, b.read - a.read, b.written - a.written},
		cmp.Or(ctx.Err(), errBefore, errAfter, err, errors.Join(errs...))
}

func saveProfile(ctx context.Context, v *cluster.Node, name string, d time.Duration) error {
	profile, err := v.Get(ctx, fmt.Sprint("/debug/pprof/profile?seconds=", math.Ceil(d.Seconds())))
	if err = cmp.Or(err, os.MkdirAll(*profiles, 0o755)); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(*profiles, name+"-"+v.Name+".pprof"), []byte(profile), 0o644)
}
