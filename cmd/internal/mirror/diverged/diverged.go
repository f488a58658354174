// Package diverged writes the directory of `mirror create --save-diverged`. Its files only grow, and get each record once,
// so the command can be repeated after an interruption at any point.
package diverged

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"shardstream/internal/durable"
)

// Lock creates the directory if necessary, and keeps other commands out of it.
func Lock(dir string) (unlock func(), _ error) {
	if err := durable.MkdirAll(dir); err != nil {
		return nil, err
	}
	d, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	if !tryLock(d) {
		d.Close()
		return nil, fmt.Errorf("another command is saving records in %s", dir)
	}
	return func() { d.Close() }, nil
}

// tryLock locks a file, and reports whether nobody else has locked it. It ignores a file system that has no locks.
func tryLock(f *os.File) bool {
	return !errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

// File describes an export.
type File struct {
	Path    string `json:"path"`
	Records uint64 `json:"records"`
	Earlier uint64 `json:"earlier"` // those of Records that earlier commands have saved
	IsOlder bool   `json:"-"`
}

// digest identifies a whole line, because a restored cluster can give a sequence number to another record.
type digest [16]byte

func digestOf(line []byte) digest {
	sum := sha256.Sum256(line)
	return digest(sum[:])
}

// Writer adds records to the two exports of one stream. DIR/older/STREAM.jsonl has the records from before the source's oldest
// record, and DIR/STREAM.jsonl has the other records that the source lacks.
type Writer struct {
	diverged, older export
	earlier         map[digest]struct{}
}

type export struct {
	File
	file *os.File // nil until the file exists
	out  *bufio.Writer
}

// Open reads what a locked directory already has of a stream. The caller must close the Writer.
func Open(dir, stream string) (*Writer, error) {
	name := stream + ".jsonl"
	if name != filepath.Base(name) {
		return nil, fmt.Errorf("%q is not a stream's name", stream)
	}
	w := &Writer{earlier: make(map[digest]struct{})}
	w.diverged.Path, w.older.Path = filepath.Join(dir, name), filepath.Join(dir, "older", name)
	w.older.IsOlder = true
	if err := errors.Join(w.diverged.load(stream, w.earlier), w.older.load(stream, w.earlier)); err != nil {
		_, _ = w.Close() // it has no new record
		return nil, err
	}
	return w, nil
}

// Add appends a line, which has no line break, unless an earlier command has saved it.
func (w *Writer) Add(line []byte, isOlder bool) error {
	if _, isSaved := w.earlier[digestOf(line)]; isSaved {
		return nil
	}
	e := &w.diverged
	if isOlder {
		e = &w.older
	}
	if e.file == nil {
		if err := e.open(os.O_CREATE | os.O_EXCL); err != nil {
			return err
		}
	}
	e.Records++
	_, _ = e.out.Write(line) // if this fails, WriteByte fails too
	return e.out.WriteByte('\n')
}

// Close makes the exports durable, including what an interrupted command has left, and returns those that exist.
func (w *Writer) Close() (files []File, err error) {
	for _, e := range []*export{&w.diverged, &w.older} {
		if e.file != nil {
			err = errors.Join(err, e.out.Flush(), e.file.Sync(), e.file.Close(), durable.SyncDir(filepath.Dir(e.Path)))
			files = append(files, e.File)
		}
	}
	return files, err
}

func (e *export) open(flags int) (err error) {
	if err := durable.MkdirAll(filepath.Dir(e.Path)); err != nil {
		return err
	}
	e.file, err = os.OpenFile(e.Path, os.O_RDWR|os.O_APPEND|flags, 0o600)
	e.out = bufio.NewWriterSize(e.file, 64<<10)
	if err == nil && !tryLock(e.file) { // two streams can share a file if the file system ignores case
		return fmt.Errorf("another stream is being saved in %s: choose a directory that distinguishes upper and lower case", e.Path)
	}
	return err
}

// load notes the records of an existing export, and removes an incomplete last line. It changes no other kind of file.
func (e *export) load(stream string, saved map[digest]struct{}) error {
	errForeign := fmt.Errorf("%s is not an intact export of stream %s: move it away, or choose another directory", e.Path, stream)
	switch info, err := os.Stat(e.Path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errForeign
	}
	if err := e.open(0); err != nil {
		return err
	}
	prefix := fmt.Appendf(nil, `{"stream":%q,`, stream)
	in := bufio.NewReader(e.file)
	for size := int64(0); ; {
		// Checking the start first keeps a large file of another kind out of memory.
		if start, _ := in.Peek(len(prefix)); !bytes.HasPrefix(prefix, start) {
			return errForeign
		}
		line, err := in.ReadBytes('\n')
		isLast, isIntact := errors.Is(err, io.EOF), json.Valid(line)
		switch {
		case err != nil && !isLast:
			return err
		// An interrupted command has left a partial line. A carriage return suggests converted line ends instead, and then the
		// line may be the whole file.
		case !isIntact && isLast && bytes.IndexByte(line, '\r') < 0:
			return e.file.Truncate(size)
		case !isIntact:
			return errForeign
		}
		saved[digestOf(bytes.TrimSpace(line))] = struct{}{}
		e.Records++
		e.Earlier++
		size += int64(len(line))
		if isLast {
			return e.out.WriteByte('\n')
		}
	}
}
