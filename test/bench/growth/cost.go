//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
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
	var profiling sync.WaitGroup
	errs := make([]error, len(s.servers))
	for i, v := range s.servers {
		if s.profile != "" && name != "" {
			profiling.Go(func() { errs[i] = v.saveProfile(ctx, s.profile+"-"+name, d) })
		}
	}
	a, errBefore := s.used()
	err := f()
	b, errAfter := s.used()
	profiling.Wait()
	return cost{b.processor - a.processor, b.gateway - a.gateway, b.read - a.read, b.written - a.written},
		cmp.Or(ctx.Err(), errBefore, errAfter, err, errors.Join(errs...))
}

func (v server) saveProfile(ctx context.Context, name string, d time.Duration) error {
	profile, err := v.get(ctx, fmt.Sprint("/debug/pprof/profile?seconds=", math.Ceil(d.Seconds())))
	if err = cmp.Or(err, os.MkdirAll(*profiles, 0o755)); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(*profiles, name+"-"+v.name+".pprof"), profile, 0o644)
}

// get returns a page of the admin port.
func (v server) get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+v.admin+path, nil)
	if err != nil {
		return nil, err
	}
	request.Close = true // a kept connection would not survive a restart
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s of %s: %s", path, v.name, answer.Status)
	}
	return io.ReadAll(answer.Body)
}

// metric returns a metric that has no labels.
func (v server) metric(ctx context.Context, name string) (float64, error) {
	page, err := v.get(ctx, "/metrics")
	value := valueOf(page, name)
	if err == nil && math.IsNaN(value) {
		err = fmt.Errorf("%s has no metric %s", v.name, name)
	}
	return value, err
}
