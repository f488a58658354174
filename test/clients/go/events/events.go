// Package events prints what a consumer does, for the consumers written in Go. The lines have the
// format that ../../java/kcl/src/main/java/Worker.java describes.
package events

import (
	"fmt"
	"io"
	"os"
	"sync"
)

var mu sync.Mutex

// Record prints that a record was processed.
func Record(shard, number, key string, data []byte) {
	say("record %s %s 0 %s %s\n", shard, number, key, data)
}

// Leased prints that the consumer starts reading a shard.
func Leased(shard string) { say("leased %s\n", shard) }

// Ended prints that the consumer has read a closed shard to its end.
func Ended(shard string) { say("ended %s\n", shard) }

// Lost prints that the consumer stops reading a shard before its end.
func Lost(shard string) { say("lost %s\n", shard) }

// say prints under a lock, so that the lines of concurrent goroutines do not mix.
func say(format string, args ...any) {
	mu.Lock()
	defer mu.Unlock()
	fmt.Printf(format, args...)
}

// AwaitEnd waits until standard input is closed, which is the signal for a consumer to exit.
func AwaitEnd() { _, _ = io.Copy(io.Discard, os.Stdin) } // a read error counts as closed
