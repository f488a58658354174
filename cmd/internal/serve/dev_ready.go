package serve

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"shardstream/cmd/internal/cli"
)

// readyNote is the content of the file of --ready-file.
type readyNote struct {
	Endpoint    string `json:"endpoint"`
	Operator    string `json:"operator"`
	PID         int    `json:"pid"`
	Version     string `json:"version"`
	Console     string `json:"console,omitempty"`
	Admin       string `json:"admin,omitempty"`
	Certificate string `json:"certificate,omitempty"`
}

// readyFile is the file that exists while dev or the playground serves. Without a path, its methods do nothing.
type readyFile struct {
	path    string
	written []byte
}

// check returns an error if the path has another file, or if its directory takes no new file.
func (f *readyFile) check() error {
	if f.path == "" {
		return nil
	}
	if info, err := os.Lstat(f.path); err == nil && !isReadyFile(f.path, info) {
		return cli.Usagef("--ready-file %s exists and is not the ready file of an earlier run: remove it, or name a new file", f.path)
	}
	return f.unwritable(unix.Access(filepath.Dir(f.path), unix.W_OK))
}

// removeEarlier removes the file of an earlier run. It must follow check.
func (f *readyFile) removeEarlier() error {
	if f.path == "" {
		return nil
	}
	if err := os.Remove(f.path); !errors.Is(err, fs.ErrNotExist) {
		return f.unwritable(err)
	}
	return nil
}

// isReadyFile reports whether a new run may replace a file. An empty file counts, because mktemp makes one.
func isReadyFile(path string, info fs.FileInfo) bool {
	if !info.Mode().IsRegular() || info.Size() > 64<<10 {
		return false
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return false
	}
	var note readyNote
	isNote := json.Unmarshal(text, &note) == nil && note.Endpoint != "" && note.PID != 0
	return isNote || len(text) == 0
}

// write creates the file in one step, so that no reader sees a part of it. Everybody may read the file, because a
// container's user often differs from the reader.
func (f *readyFile) write(note readyNote) error {
	if f.path == "" {
		return nil
	}
	text, _ := json.Marshal(note) // can't fail for these types
	f.written = append(text, '\n')
	aside, err := os.CreateTemp(filepath.Dir(f.path), ".shardstream-ready-*")
	if err != nil {
		return f.unwritable(err)
	}
	defer os.Remove(aside.Name())
	_ = aside.Chmod(0o644) // some shared volumes have no modes
	_, err = aside.Write(f.written)
	if err := cmp.Or(err, aside.Close()); err != nil {
		return f.unwritable(err)
	}
	return f.unwritable(os.Rename(aside.Name(), f.path))
}

// remove removes the file, unless a later run has replaced it.
func (f *readyFile) remove() {
	if f.written == nil {
		return
	}
	if text, err := os.ReadFile(f.path); err == nil && bytes.Equal(text, f.written) {
		os.Remove(f.path)
	}
}

func (f *readyFile) unwritable(err error) error {
	if err == nil {
		return nil
	}
	return cli.Usagef("--ready-file %s: %w: name a file in an existing directory that this user can write",
		f.path, cmp.Or(errors.Unwrap(err), err))
}
