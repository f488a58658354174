package main

import "strings"

// logGains logs the new rights that a changed file gives to a key, a role or a tenant.
func logGains(e *env, path, who string, gains []string) {
	if len(gains) > 0 {
		e.log.Warn("a changed file gives new rights", "file", path, "to", who, "gains", strings.Join(gains, "; "))
	}
}
