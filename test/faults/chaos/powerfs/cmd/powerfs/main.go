// Command powerfs mounts a file system that can lose power.
//
//	powerfs MOUNT BACKING
package main

import (
	"os"

	"shardstream/test/faults/chaos/powerfs"
)

func main() { os.Exit(powerfs.Run(os.Args[1:])) }
