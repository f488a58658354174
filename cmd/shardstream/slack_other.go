//go:build !linux || portable

package main

// relaxTimers does nothing, because only Linux has a timer slack.
func relaxTimers() {}
