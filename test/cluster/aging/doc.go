// Package aging runs one cluster for a long time while clients create and delete everything, and checks that no
// process grows. `make test-long ONLY=aging` runs it for an hour. It needs Linux. See DESIGN.md.
package aging
