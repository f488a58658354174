// Package sweep fails the file operations of real nodes one by one, and checks that a restart serves all
// acknowledged records. Its tests need Linux. DESIGN.md describes them.
package sweep
