//go:build linux

package lab

import (
	"bytes"
	"errors"
	"os"
	"sync"
)

// pipeLog puts a pipe between all runs of a process and its log file, if Config.LogPipes is set.
func (l *Lab) pipeLog(p *Process) error {
	if !l.cfg.LogPipes {
		return nil
	}
	file, err := os.OpenFile(p.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	p.logPipe = w
	l.nodes.Cleanup(func() { _ = w.Close() })
	l.running.Go(func() { l.copyLog(file, r) })
	return nil
}

// copyLog copies a pipe to a file without the filler of StallLogs, and closes both.
func (l *Lab) copyLog(file, pipe *os.File) {
	defer file.Close()
	defer pipe.Close()
	buffer := make([]byte, 4096)
	for {
		n, err := pipe.Read(buffer)
		if err != nil {
			return
		}
		l.logsStalled.RLock()
		_, _ = file.Write(bytes.ReplaceAll(buffer[:n], []byte{0}, nil)) // the log is only for debugging
		l.logsStalled.RUnlock()
	}
}

// StallLogs stops reading the stdout and stderr of all servers, and fills the pipes, so that each write blocks. It
// needs Config.LogPipes. The caller must call resume.
func (l *Lab) StallLogs() (resume func()) {
	l.logsStalled.Lock()
	filler := make([]byte, 32*os.Getpagesize()) // a pipe holds 16 pages
	var filling sync.WaitGroup
	for _, p := range l.Processes() {
		filling.Go(func() { _, _ = p.logPipe.Write(filler) })
	}
	return func() {
		l.logsStalled.Unlock()
		filling.Wait()
	}
}
