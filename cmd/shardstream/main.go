// Command shardstream contains the servers, clients and operator tools in one binary.
//
// This package lists the commands, and gives the chosen one its process: signals, log, metrics and traces.
// The commands are in the packages serve, use and operate of cmd/internal.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"reflect"
	"slices"
	"strings"
	"syscall"

	"github.com/alecthomas/kong"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"shardstream/admin/support"
	"shardstream/broker"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/mirror"
	"shardstream/cmd/internal/operate"
	"shardstream/cmd/internal/serve"
	"shardstream/cmd/internal/use"
	"shardstream/internal/bucket"
	"shardstream/internal/dns"
	"shardstream/internal/tracing"
)

// commandLine is the command line. The help shows the subcommands in this order. Package cli decides which
// flags are also SHARDSTREAM_<FLAG> in the environment and keys in the file of --config. A subcommand's
// Run method runs it, and its Help method returns what help prints below the first line.
type commandLine struct {
	ConfigFile string `name:"config" placeholder:"FILE" help:"YAML file with flags as keys: at the top for all commands, or below a command's name."`
	LogFormat  string `enum:"text,json" default:"text" help:"Format of the log on stderr: text or json."`
	LogLevel   string `enum:"debug,info,warn,error" default:"info" help:"Minimum level to log: debug, info, warn or error."`

	ShowVersion versionFlag `name:"version" env:"-" help:"Print the version."`

	Dev        serve.DevCmd        `cmd:"" group:"Run servers:" help:"Run a single node: a durable Kinesis endpoint on this machine."`
	Playground serve.PlaygroundCmd `cmd:"" group:"Run servers:" help:"Run a cluster on this machine to try it out."`
	Broker     serve.BrokerCmd     `cmd:"" group:"Run servers:" help:"Run one storage node of a cluster."`
	Gateway    serve.GatewayCmd    `cmd:"" group:"Run servers:" help:"Run a gateway: the Kinesis API in front of brokers."`

	Stream    streamCmd        `cmd:"" group:"Work with streams:" help:"Create, inspect, change and delete streams."`
	Put       use.PutCmd       `cmd:"" group:"Work with streams:" help:"Put lines, JSON or CSV from files or stdin into a stream."`
	Tail      use.TailCmd      `cmd:"" group:"Work with streams:" help:"Print a stream's records as they arrive."`
	Search    use.SearchCmd    `cmd:"" group:"Work with streams:" help:"Find records by time, key, text, JSON or sequence number."`
	Consumers use.ConsumersCmd `cmd:"" aliases:"consumer" group:"Work with streams:" help:"Show consumer lag, and rewind consumers."`
	Mirror    mirror.Cmd       `cmd:"" group:"Work with streams:" help:"Follow a stream on AWS or in another cluster, and take over from it."`

	Queue    use.QueueCmd    `cmd:"" group:"Process and deliver records:" help:"Create and inspect queues, and restore their dead letters."`
	Work     use.WorkCmd     `cmd:"" group:"Process and deliver records:" help:"Run a command for each record of a queue."`
	Function use.FunctionCmd `cmd:"" group:"Process and deliver records:" help:"Run an unchanged Lambda handler for event source mappings, without Docker."`
	Channel  use.ChannelCmd  `cmd:"" group:"Process and deliver records:" help:"Deliver streams to S3 buckets and Iceberg tables, and show their progress."`
	Mapping  use.MappingCmd  `cmd:"" group:"Process and deliver records:" help:"Call Lambda handlers with the records of streams, and show their progress."`

	Fault use.FaultCmd `cmd:"" group:"Test and measure:" help:"Inject faults to see how a cluster and your application behave."`
	Bench use.BenchCmd `cmd:"" group:"Test and measure:" help:"Measure a Kinesis endpoint under load, and check what it has stored."`

	Cluster       operate.ClusterCmd       `cmd:"" group:"Operate a cluster:" help:"Operate a cluster."`
	Usage         use.UsageCmd             `cmd:"" group:"Operate a cluster:" help:"Show the bytes that each tenant stores, writes and reads."`
	Backup        operate.BackupCmd        `cmd:"" group:"Operate a cluster:" help:"Copy a running cluster to a directory or an S3 bucket."`
	Restore       operate.RestoreCmd       `cmd:"" group:"Operate a cluster:" help:"Create the data directories of a new cluster from a backup."`
	Archive       operate.ArchiveCmd       `cmd:"" group:"Operate a cluster:" help:"Check the archive (tiered storage), and accept the loss of chunks."`
	Access        operate.AccessCmd        `cmd:"" group:"Operate a cluster:" help:"Create access keys, and check what keys and roles may do."`
	Certs         operate.CertsCmd         `cmd:"" group:"Operate a cluster:" help:"Create and renew the certificates of a cluster."`
	Keyring       operate.KeyringCmd       `cmd:"" group:"Operate a cluster:" help:"Create and change a keyring file with encryption keys."`
	Log           operate.LogCmd           `cmd:"" group:"Operate a cluster:" help:"Check the data directory of a stopped node."`
	SupportBundle operate.SupportBundleCmd `cmd:"" group:"Operate a cluster:" help:"Collect settings, logs, profiles and metrics of a cluster in one archive."`

	Help       cli.HelpCmd       `cmd:"" group:"About this program:" help:"Show the help of a command."`
	Completion cli.CompletionCmd `cmd:"" group:"About this program:" help:"Print a completion script for bash, zsh or fish."`
	Version    versionCmd        `cmd:"" group:"About this program:" help:"Print the version, and check a config file."`

	WorkGuard  use.WorkGuardCmd      `cmd:"" hidden:""`
	Kubernetes operate.KubernetesCmd `cmd:"" hidden:"" help:"Run a job of the Helm chart."`
	Complete   cli.CompleteCmd       `cmd:"" hidden:"" help:"Complete a command line, for the completion scripts."`
	Manual     cli.ManualCmd         `cmd:"" hidden:"" help:"Print the reference of all commands."`
}

// versionFlag ends the parsing as --help does, so it needs no command and no arguments.
type versionFlag bool

func (versionFlag) BeforeReset(parser *kong.Kong) error {
	err := new(versionCmd).Run(&cli.Env{Stdout: parser.Stdout})
	if err == nil {
		parser.Exit(cli.ExitOK)
	}
	return err
}

const description = `A streaming broker that speaks the API of Amazon Kinesis Data Streams.

The flags of servers and connections can also be given in the environment (--data-dir as
SHARDSTREAM_DATA_DIR) and in a YAML file (--config FILE). A flag overrides the environment,
and the environment overrides the file.

Exit status: 0 complete, 1 failed or incomplete, 2 bad usage.`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// A second signal ends the process at once, in case the stop hangs.
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run parses args, runs the command until it is done or ctx ends, and returns the exit
// status.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	var c commandLine
	out := directOutputs(stdout, stderr)
	if slices.Contains(servers, firstCommand(args)) {
		out = queuedOutputs(stdout, stderr, &c.LogFormat)
	}
	defer out.close()
	parser, err := cli.NewParser(&c, kong.Description(description), kong.Writers(stdout, out.stderr), skipOtherCommands(args))
	if err != nil {
		fmt.Fprintf(out.fatal, "shardstream: %v\n", err)
		return cli.ExitFailure
	}
	command, status := parser.Command(args)
	if command == nil {
		return status
	}
	path := cli.CommandPath(command.Selected())
	ctx, release := stopInOrder(ctx, path)
	defer release()
	recent, build := new(support.Recent), readBuildInfo()
	logger := cli.NewLogger(out.stderr, recent, c.LogFormat, c.LogLevel)
	var tracer *tracing.Tracer
	if path == "dev" || path == "broker" || path == "gateway" {
		relaxTimers()
		dns.System.SetLogger(logger)
		// A platform may set OpenTelemetry's environment variables for all its programs, so a mistake in them must not stop a
		// node.
		if tracer, err = tracing.Open(ctx, "shardstream-"+path, build.Short(), logger); err != nil {
			logger.Warn("traces are off", "error", err)
		}
		defer tracer.Close()
	}
	// A broker that an operator has moved to a recovered cluster ends with ErrRestart. Its command then runs again in this
	// process, with a new context and new metrics.
	for again := true; again; again = errors.Is(err, broker.ErrRestart) {
		life, end := context.WithCancel(ctx)
		e := &cli.Env{
			Ctx: life, Stdin: stdin, Stdout: out.stdout, Stderr: out.stderr, DirectStdout: stdout,
			Log: logger, Build: build,
		}
		e.Metrics, e.Tracer = newMetrics(build), tracer
		e.Metrics.MustRegister(out.metrics...)
		e.Support = &support.Source{Version: build, Settings: settingsOf(command), Log: recent, Metrics: e.Metrics}
		parser.Env = e
		err = connect.Run(command, e)
		end()
		e.Wait()
	}
	parser.Stderr = out.fatal
	if path == "version" && err == nil {
		return c.Version.checkServers(ctx, parser, command, c.ConfigFile, stderr)
	}
	err = checkInterruption(ctx, command, err)
	return parser.Finish(ctx, command, vfs.ExplainFull(vfs.Disk{}, err))
}

// BeforeReset makes the command ignore AWS's variables if they are empty, as AWS's tools do. kong calls it.
func (*commandLine) BeforeReset(command *kong.Context) error {
	for _, f := range command.Flags() {
		f.Envs = slices.DeleteFunc(slices.Clone(f.Envs), func(variable string) bool {
			value, set := os.LookupEnv(variable)
			return set && value == "" && strings.HasPrefix(variable, "AWS_")
		})
		f.Tag.Envs = f.Envs
	}
	return nil
}

// settingsOf returns the flags of the command that runs, wherever their values come from.
func settingsOf(command *kong.Context) map[string]string {
	settings := map[string]string{"command": cli.CommandPath(command.Selected())}
	for _, f := range command.Flags() {
		if v := reflect.Indirect(f.Target); v.IsValid() && f.Name != "help" {
			settings[f.Name] = fmt.Sprint(v)
		}
	}
	return settings
}

func newMetrics(build cli.BuildInfo) *prometheus.Registry {
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	metrics.MustRegister(bucket.Collectors()...)
	metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "shardstream_build_info", Help: "Always 1. The labels name the program's release.",
		ConstLabels: prometheus.Labels{"version": build.Version, "commit": build.Commit[:min(12, len(build.Commit))], "go_version": build.Go},
	}, func() float64 { return 1 }))
	return metrics
}

// streamCmd adds the operators' commands for streams to those of all users.
type streamCmd struct {
	use.StreamCmd
	Restore operate.StreamRestoreCmd `cmd:"" help:"Bring one stream back from a backup."`
}
