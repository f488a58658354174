// Command shardstream contains the servers, clients and operator tools in one binary.
//
// This package turns flags, environment and a configuration file into the Config
// structs of other packages, handles signals, and starts and stops the parts of each
// subcommand in order. The behaviour of brokers and gateways is in other packages. The
// exit status is 0 if the command is done or was asked to stop, 1 after a failure, and 2
// for bad usage.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"github.com/alecthomas/kong"
	"github.com/prometheus/client_golang/prometheus"

	"shardstream/admin/support"
	"shardstream/broker"
	"shardstream/internal/foreign"
	"shardstream/internal/text"
	"shardstream/internal/tracing"
)

// Exit statuses, part of the command line's contract.
const (
	exitOK      = 0
	exitFailure = 1
	exitUsage   = 2
)

// cli is the command line. The manual shows the subcommands in this order. A flag without the tag env:"-"
// is also SHARDSTREAM_<FLAG> in the environment and a key in the file of --config. A subcommand's
// Run method runs it, and its Help method returns what help prints below the first line.
type cli struct {
	ConfigFile string `name:"config" placeholder:"FILE" help:"YAML file with flags as keys: at the top for all commands, or below a command's name."`
	LogFormat  string `enum:"text,json" default:"text" help:"Format of the log on stderr: text or json."`
	LogLevel   string `enum:"debug,info,warn,error" default:"info" help:"Minimum level to log: debug, info, warn or error."`

	ShowVersion versionFlag `name:"version" env:"-" help:"Print the version."`

	Dev        devCmd        `cmd:"" help:"Run a single node: a durable Kinesis endpoint on this machine."`
	Gateway    gatewayCmd    `cmd:"" help:"Run a gateway: the Kinesis API in front of brokers."`
	Broker     brokerCmd     `cmd:"" help:"Run one storage node of a cluster."`
	Playground playgroundCmd `cmd:"" help:"Run a cluster on this machine to try it out."`
	Fault      faultCmd      `cmd:"" help:"Inject faults to see how a cluster and your application behave."`
	Put        putCmd        `cmd:"" help:"Put lines, JSON or CSV from files or stdin into a stream."`
	Tail       tailCmd       `cmd:"" help:"Print a stream's records as they arrive."`
	Search     searchCmd     `cmd:"" help:"Find records by time, key, text, JSON or sequence number."`
	Queue      queueCmd      `cmd:"" help:"Create and inspect queues, and restore their dead letters."`
	Channel    channelCmd    `cmd:"" help:"Deliver streams to S3 buckets and Iceberg tables, and show how far they are."`
	Mapping    mappingCmd    `cmd:"" help:"Call Lambda handlers with the records of streams, and show how far they are."`
	Work       workCmd       `cmd:"" help:"Run a command for each record of a queue."`
	Function   functionCmd   `cmd:"" help:"Run an unchanged Lambda handler for event source mappings, without Docker."`
	WorkGuard  workGuardCmd  `cmd:"" hidden:""`
	Bench      benchCmd      `cmd:"" help:"Measure a Kinesis endpoint under load, and check what it has stored."`
	Cluster    clusterCmd    `cmd:"" help:"Operate a cluster."`
	Stream     streamCmd     `cmd:"" help:"Create, inspect, change and delete streams."`
	Consumers  consumersCmd  `cmd:"" aliases:"consumer" help:"Show how far consumers are behind, and rewind them."`
	Archive    archiveCmd    `cmd:"" help:"Check the archive, and give up its lost chunks."`
	Backup     backupCmd     `cmd:"" help:"Copy a running cluster to a directory or an S3 bucket."`
	Restore    restoreCmd    `cmd:"" help:"Create the data directories of a new cluster from a backup."`
	Access     accessCmd     `cmd:"" help:"Check what access keys and roles may do."`
	Certs      certsCmd      `cmd:"" help:"Create and renew the certificates of a cluster."`
	Keyring    keyringCmd    `cmd:"" help:"Create and change a file of encryption keys."`
	Log        logCmd        `cmd:"" help:"Check the data directory of a stopped node."`
	Kubernetes kubernetesCmd `cmd:"" hidden:"" help:"Run a job of the Helm chart."`
	Version    versionCmd    `cmd:"" help:"Print the version."`

	SupportBundle supportBundleCmd `cmd:"" help:"Collect settings, logs, profiles and metrics of a cluster in one archive."`
	Help          helpCmd          `cmd:"" help:"Show the help of a command."`
	Completion    completionCmd    `cmd:"" help:"Print a completion script for bash, zsh or fish."`
	Complete      completeCmd      `cmd:"" hidden:"" help:"Complete a command line, for the completion scripts."`
	Manual        manualCmd        `cmd:"" hidden:"" help:"Print the reference of all commands."`
}

// versionFlag ends the parsing as --help does, so it needs no command and no arguments.
type versionFlag bool

func (versionFlag) BeforeReset(parser *kong.Kong) error {
	err := new(versionCmd).Run(&env{stdout: parser.Stdout})
	if err == nil {
		parser.Exit(exitOK)
	}
	return err
}

const description = `A streaming broker that speaks the API of Amazon Kinesis Data Streams.

Every flag can also be given in the environment (--data-dir as SHARDSTREAM_DATA_DIR)
and in a YAML file (--config FILE). A flag overrides the environment, and the environment overrides the file.

Exit status: 0 done or asked to stop, 1 failure, 2 bad usage.`

// env is the part of the process that a subcommand may use, so that tests can replace it.
type env struct {
	ctx    context.Context // ends when the process is asked to stop
	stdin  io.Reader
	stdout io.Writer
	stderr io.Writer
	log    *slog.Logger

	metrics *prometheus.Registry
	support *support.Source
	tracer  *tracing.Tracer // nil if traces are off
	running sync.WaitGroup
}

// background runs f until the command ends or is asked to stop.
func (e *env) background(f func(context.Context)) { e.running.Go(func() { f(e.ctx) }) }

// progress returns the writer for a progress line: stderr if the line is wanted.
func (e *env) progress(wanted bool) io.Writer {
	if wanted {
		return e.stderr
	}
	return io.Discard
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// A second signal ends the process at once, in case the stop hangs.
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// usageError is a mistake in the command line. Its exit status is 2.
type usageError struct{ err error }

func (e usageError) Error() string { return e.err.Error() }
func (e usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// run parses args, runs the command until it is done or ctx ends, and returns the exit
// status.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	var c cli
	file := &configFile{}
	helped := false
	parser, err := kong.New(
		&c,
		kong.Name("shardstream"),
		kong.Description(description),
		kong.Writers(stdout, stderr),
		kong.DefaultEnvars("SHARDSTREAM"),
		kong.Resolvers(file),
		readTypedValues(file),
		skipOtherCommands(args),
		kong.Help(printHelp),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, NoExpandSubcommands: true, WrapUpperBound: 100}),
		kong.Exit(func(int) { helped = true }),
	)
	if err != nil {
		fmt.Fprintf(stderr, "shardstream: %v\n", err)
		return exitFailure
	}
	if len(args) == 0 {
		args = []string{"--help"}
	}
	command, err := parser.Parse(args)
	switch {
	case helped:
		return exitOK
	case file.err != nil:
		fmt.Fprintf(stderr, "shardstream: %v\n", file.err)
		return exitUsage
	case err != nil:
		return failParse(parser, err)
	}
	path := commandPath(command.Selected())
	ctx, release := stopInOrder(ctx, path)
	defer release()
	recent := new(support.Recent)
	logger := newLogger(stderr, recent, c.LogFormat, c.LogLevel)
	var tracer *tracing.Tracer
	if path == "dev" || path == "broker" || path == "gateway" {
		// A platform may set the variables for all its programs, so a mistake must not stop a node.
		if tracer, err = tracing.Open(ctx, "shardstream-"+path, readBuildInfo().short(), logger); err != nil {
			logger.Warn("traces are off", "error", err)
		}
		defer tracer.Close()
	}
	for again := true; again; again = errors.Is(err, broker.ErrRestart) {
		life, end := context.WithCancel(ctx)
		e := &env{ctx: life, stdin: stdin, stdout: stdout, stderr: stderr, log: logger, metrics: newMetrics(), tracer: tracer}
		e.support = &support.Source{Version: readBuildInfo(), Settings: settingsOf(command), Log: recent, Metrics: e.metrics}
		err = command.Run(e)
		end()
		e.running.Wait()
	}
	var usage usageError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &usage):
		return failUsage(stderr, file.addOrigin(command, err), path)
	case errors.Is(err, errSaid):
		return exitFailure
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return exitOK // asked to stop
	}
	fmt.Fprintf(stderr, "shardstream %s: %s\n", path, foreign.Reveal(err))
	return exitFailure
}

func failUsage(stderr io.Writer, err error, path string) int {
	name := strings.TrimSpace("shardstream " + path)
	fmt.Fprintf(stderr, "%s: %v (see '%s --help')\n", name, err, name)
	return exitUsage
}

// commandPath returns a command's full name, such as "log verify".
func commandPath(n *kong.Node) string {
	if n == nil || n.Type != kong.CommandNode {
		return ""
	}
	return strings.TrimSpace(commandPath(n.Parent) + " " + n.Name)
}

// newLogger returns the process's logger. bundle gets each line too, but no foreign text. The parser has checked format and level.
func newLogger(stderr, bundle io.Writer, format, level string) *slog.Logger {
	var l slog.Level
	_ = l.UnmarshalText([]byte(level))
	handler := func(w io.Writer, replace func([]string, slog.Attr) slog.Attr) slog.Handler {
		options := &slog.HandlerOptions{Level: l, ReplaceAttr: replace}
		if format == "json" {
			return slog.NewJSONHandler(text.JSONWriter{To: w}, options)
		}
		return slog.NewTextHandler(w, options)
	}
	return slog.New(slog.NewMultiHandler(handler(bundle, nil), handler(stderr, foreign.RevealAttr)))
}
