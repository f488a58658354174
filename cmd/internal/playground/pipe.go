package playground

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"syscall"
	"time"

	"shardstream/gateway/api/operation/faults"
	"shardstream/internal/tcp"
)

// Each child inherits one end of a pipe, which no other process can open. The gateway writes node
// faults to the supervisor, and the supervisor writes each broker's fault to that broker.

const (
	inheritedFD = 3 // the first of exec.Cmd.ExtraFiles
	sendTimeout = time.Second
)

// send writes a fault to a pipe. The line is short, so the kernel writes all of it or nothing.
func send(pipe *os.File, fault faults.Spec) error {
	if err := pipe.SetWriteDeadline(time.Now().Add(sendTimeout)); err != nil {
		return err
	}
	return json.NewEncoder(pipe).Encode(fault)
}

// receive calls apply with each fault from a pipe, until the writer closes the pipe or ctx ends. It then calls apply with a zero
// Spec, which ends all faults, and closes the pipe.
func receive(ctx context.Context, pipe *os.File, apply func(faults.Spec)) {
	defer pipe.Close()
	defer context.AfterFunc(ctx, func() { pipe.Close() })()
	defer apply(faults.Spec{})
	for lines := json.NewDecoder(pipe); ; {
		var fault faults.Spec
		if lines.Decode(&fault) != nil {
			return
		}
		apply(fault)
	}
}

// InheritedPipe returns the pipe that this process got from the playground.
func InheritedPipe() (*os.File, error) {
	var stat syscall.Stat_t
	if syscall.Fstat(inheritedFD, &stat) != nil || stat.Mode&syscall.S_IFMT != syscall.S_IFIFO {
		return nil, fmt.Errorf("file descriptor %d is not a pipe: only 'shardstream playground' can use this flag", inheritedFD)
	}
	if err := syscall.SetNonblock(inheritedFD, true); err != nil { // deadlines and Close need this mode
		return nil, err
	}
	fd, err := syscall.Dup(inheritedFD) // a broker that starts again in its process needs the pipe again
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "pipe to the playground"), nil
}

// Nodes returns a gateway's access to the named brokers.
func Nodes(pipe *os.File, names []string) faults.Nodes {
	return faults.Nodes{Names: names, Apply: func(fault faults.Spec) error { return send(pipe, fault) }}
}

// Shape applies a broker's faults to its network. When ctx ends, Shape restores the network, so that
// the broker can hand over its shards.
func Shape(ctx context.Context, pipe *os.File, shaper *tcp.Shaper) {
	receive(ctx, pipe, func(fault faults.Spec) {
		var delay time.Duration
		if fault.Kind == faults.Slow {
			delay = time.Duration(fault.DelayMs) * time.Millisecond
		}
		shaper.Set(fault.Kind == faults.CutOff, delay)
	})
}
