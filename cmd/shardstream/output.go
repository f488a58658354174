package main

import (
	"bytes"
	"io"
	"log"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/grpclog"

	"shardstream/cmd/internal/cli"
	"shardstream/internal/logqueue"
)

// servers lists the commands that drop output rather than wait for its reader. The output of the others is their
// result, or is shared with their child processes.
var servers = []string{"dev", "broker", "gateway", "playground"}

// outputs has the writers of a command.
type outputs struct {
	stdout, stderr io.Writer
	fatal          io.Writer // for the error that ends the command
	metrics        []prometheus.Collector
	close          func()
}

func directOutputs(stdout, stderr io.Writer) outputs {
	return outputs{stdout: stdout, stderr: stderr, fatal: stderr, close: func() {}}
}

// queuedOutputs returns the outputs of a server. logFormat is a pointer because the parser, which sets it, already writes warnings.
func queuedOutputs(stdout, stderr io.Writer, logFormat *string) outputs {
	queuedStdout := logqueue.NewWriter(stdout, nil)
	queuedStderr := logqueue.NewWriter(stderr, func(dropped int) []byte {
		var line bytes.Buffer
		cli.NewLogger(&line, io.Discard, *logFormat, "warn").Warn("dropped log lines, because the reader of stderr was too slow", "lines", dropped)
		return line.Bytes()
	})
	if stderr == os.Stderr { // tests run several servers in one process
		redirectLibraries(queuedStderr)
	}
	dropped := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "shardstream_output_dropped_lines_total",
		Help: "Lines for stdout or stderr that were dropped, because the reader was too slow or the write failed.",
	}, func() float64 { return float64(queuedStdout.Dropped() + queuedStderr.Dropped()) })
	fatal := new(bytes.Buffer)
	return outputs{
		stdout: queuedStdout, stderr: queuedStderr, fatal: fatal, metrics: []prometheus.Collector{dropped},
		close: func() {
			queuedStderr.Close(fatal.Bytes())
			queuedStdout.Close(nil)
		},
	}
}

// redirectLibraries replaces stderr for the libraries that have a global logger.
func redirectLibraries(stderr io.Writer) {
	log.SetOutput(stderr)
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" { // only gRPC's default logger obeys its debugging settings
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, stderr))
	}
}
