package use

import (
	"context"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"shardstream/cmd/internal/sdk"
	"shardstream/internal/wait"
)

// signalDelay is how long a signal may take to reach put after it has ended the program that writes put's input.
const signalDelay = 50 * time.Millisecond

// An interruptibleInput fails instead of ending if a signal has cut its last line. Ctrl-C ends all programs of a
// pipeline, and one that buffers its output has then usually written only a part of a line.
type interruptibleInput struct {
	ctx       context.Context
	in        io.Reader
	isMidLine bool
}

func (r *interruptibleInput) Read(p []byte) (int, error) {
	n, err := r.in.Read(p)
	if n > 0 {
		r.isMidLine = p[n-1] != '\n'
	}
	if err == io.EOF && r.isMidLine && wait.For(r.ctx, signalDelay) != nil {
		return n, sdk.ErrInterrupted
	}
	return n, err
}

// readsPipe reports whether one of the files is a pipe or a socket. The name "-" means stdin.
func readsPipe(files []string, stdin io.Reader) bool {
	return slices.ContainsFunc(files, func(name string) bool {
		var info fs.FileInfo // stays nil after an error, which the reader reports
		if name != "-" {
			info, _ = os.Stat(name)
		} else if file, ok := stdin.(*os.File); ok {
			info, _ = file.Stat()
		}
		return info != nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0
	})
}
