//go:build race

package bubble

import "runtime"

// init allows only one thread. In Go 1.26, a goroutine that receives from a timer's channel may run
// the timer itself. All timers of a synctest bubble share one race detector context, and the
// detector crashes if two threads use that context at once.
func init() { runtime.GOMAXPROCS(1) }
