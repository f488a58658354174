//go:build !linux || portable

package work

import "os"

// unnamedFile returns a temporary file whose name is already removed.
func unnamedFile() (*os.File, error) {
	f, err := os.CreateTemp("", "shardstream-record-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
