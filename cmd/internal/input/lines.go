package input

import (
	"bufio"
	"bytes"
)

// readLines yields each line without its "\n" or "\r\n". All other bytes stay as they are.
func (f *file) readLines() error {
	for ; f.err == nil; f.line++ {
		line := f.readLine()
		if len(line) == 0 || f.failure() != nil {
			break
		}
		line = bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
		if f.line == 1 && f.err != nil && bytes.IndexByte(line, '\r') >= 0 {
			f.warn(f.here(), `the lines end with CR alone, so they count as one line; use --format csv or json, or tr '\r' '\n'`)
		}
		if f.Format == "" && (string(line) == "{" || string(line) == "[") {
			f.warn(f.here(), "indented JSON seems to start here, but each line becomes a record; --format json reads whole values")
		}
		var err error
		if len(line) > f.Limit {
			err = f.refuseLong(f.here())
		} else {
			if len(line) == 0 {
				f.Counts.Empty.Add(1)
			}
			err = f.accept(f.here(), bytes.Clone(line), nil)
		}
		if err != nil {
			return err
		}
	}
	return f.failure()
}

// readLine returns the next line with its end, valid until the next call. Of a line above the limit, it returns
// only a start that is above the limit too.
func (f *file) readLine() (line []byte) {
	if line, f.err = f.in.ReadSlice('\n'); f.err != bufio.ErrBufferFull {
		return line
	}
	f.held = append(f.held[:0], line...)
	for f.err == bufio.ErrBufferFull {
		if line, f.err = f.in.ReadSlice('\n'); len(f.held) <= f.Limit+len("\r\n") {
			f.held = append(f.grow(f.held, len(line)), line...)
		}
	}
	return f.held
}
