// Package fileerrors sweeps file errors through a program: it lists the file operations of one run, and
// then repeats the run with an error at each of them. test/faults/sweep/DESIGN.md describes the sweep.
package fileerrors

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode"

	"golang.org/x/sys/unix"
)

// Point identifies a file operation in a way that depends little on the order of goroutines.
type Point struct {
	Phase string
	Op    string // open, read, stat, list, mkdir, rename, remove, truncate, write, sync, lock or chmod
	File  string // the path in the data directory, with N for each number
	N     int    // counts the operations that agree in the other fields, from 1
}

// Span selects the operations that fail after the one at the point.
type Span string

const (
	Once   Span = "once"
	Burst  Span = "burst" // the next three operations of the same kind, on any file
	SameOp Span = "while" // all operations of the same kind, for a while
	AllOps Span = "all"   // all operations, for a while
)

// Fault is an error that begins at a point. The zero Fault fails nothing.
type Fault struct {
	Point
	Errno syscall.Errno
	Span  Span
}

// String returns a name for a subtest.
func (f Fault) String() string {
	return fmt.Sprintf("%s,%s,%s,%d,%s,%s", f.Phase, f.Op, strings.ReplaceAll(f.File, "/", ":"), f.N, unix.ErrnoName(f.Errno), f.Span)
}

// Injector applies a fault to one run. It is safe for concurrent use.
type Injector struct {
	Fault Fault

	mu     sync.Mutex
	phase  string
	counts map[Point]int // the keys have no N
	points []Point
	failed int
	until  time.Time
}

// while is the longest time that a fault lasts. The program may wait for the end of the fault.
const while = 500 * time.Millisecond

// Phase begins a part of the run, and ends a fault that has begun. The phase "" has no points.
func (in *Injector) Phase(name string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.phase, in.counts = name, map[Point]int{}
}

// Check notes an operation on a path in the data directory. It returns a syscall.Errno if the operation must fail.
func (in *Injector) Check(op, name string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.phase == "" {
		return nil
	}
	f, p := in.Fault, Point{Phase: in.phase, Op: op}
	if f == (Fault{}) || f.Phase == p.Phase && f.Op == op {
		p.File = withoutNumbers(name)
		in.counts[p]++
		p.N = in.counts[p]
		in.points = append(in.points, p)
	}
	continues := f.Span == AllOps || op == f.Op && (f.Span == SameOp || f.Span == Burst && in.failed < 4)
	if p == f.Point {
		in.until = time.Now().Add(while)
	} else if !continues || p.Phase != f.Phase || time.Now().After(in.until) {
		return nil
	}
	in.failed++
	return f.Errno
}

// Struck reports whether an operation has failed.
func (in *Injector) Struck() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.failed > 0
}

// withoutNumbers replaces each decimal or hexadecimal number that begins with a digit by N.
func withoutNumbers(name string) string {
	inNumber := false
	return strings.Map(func(r rune) rune {
		if inNumber && unicode.Is(unicode.ASCII_Hex_Digit, r) {
			return -1
		}
		if inNumber = unicode.IsDigit(r); inNumber {
			return 'N'
		}
		return r
	}, name)
}
