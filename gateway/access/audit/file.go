package audit

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
)

// Writer returns a sink that writes each line with one call, so that other output of the process
// can't land inside a line.
func Writer(w io.Writer) Sink {
	return func(_ context.Context, lines [][]byte) (int, error) {
		for i, line := range lines {
			if _, err := w.Write(line); err != nil {
				return i, err
			}
		}
		return len(lines), nil
	}
}

// File returns a sink that appends to a file and syncs it. The sink opens the file for each write,
// so renaming the file rotates the log.
func File(path string) (Sink, error) {
	_, err := appendLines(path, nil)
	return func(_ context.Context, lines [][]byte) (int, error) { return appendLines(path, lines) }, err
}

func appendLines(path string, lines [][]byte) (int, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	if !info.Mode().IsRegular() {
		return 0, errors.New("not a regular file")
	}
	// A crash or a full disk can leave a part of a line, which must not spoil the next line.
	var last [1]byte
	if n, _ := f.ReadAt(last[:], info.Size()-1); n == 1 && last[0] != '\n' {
		if _, err := f.WriteString("\n"); err != nil {
			return 0, err
		}
	}
	text := bytes.Join(lines, nil)
	n, err := f.Write(text)
	return bytes.Count(text[:n], []byte{'\n'}), errors.Join(err, f.Sync())
}
