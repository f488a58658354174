// Package rehearsal runs a deployment with limited disks, links and memory through overlapping incidents.
// `make test-long ONLY=rehearsal` runs it. It needs Linux. See DESIGN.md.
package rehearsal
