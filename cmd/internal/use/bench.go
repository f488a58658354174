package use

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/discard"
	"shardstream/cmd/internal/sdk"
	"shardstream/gateway/kinesis"
	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/text"
)

// BenchCmd is `shardstream bench`.
type BenchCmd struct {
	Put       benchPut       `cmd:"" help:"PutRecord, one record per call."`
	PutBatch  benchPutBatch  `cmd:"" help:"PutRecords, many records per call."`
	Get       benchGet       `cmd:"" help:"Read a whole stream with GetRecords."`
	E2E       benchE2E       `cmd:"" name:"e2e" help:"Time from put to get, with readers that poll."`
	Subscribe benchSubscribe `cmd:"" help:"Time from put to event, with any number of subscriptions (enhanced fan-out)."`
	Queue     benchQueue     `cmd:"" help:"Receive and acknowledge the records of a queue, and check that each is delivered once."`
	Ceiling   benchCeiling   `cmd:"" help:"Puts to a server that stores nothing: the maximum for this client and machine."`
}

func (BenchCmd) Help() string {
	return `Load generator and server usually share a machine. To leave the server most of it, the client speaks plain HTTP/1.1
with prebuilt requests, one in flight on each connection. Only compare figures from one run on one machine.

If --stream does not exist, bench creates it, and deletes it and its records permanently at the end. Before it puts
its random records into an existing stream, bench asks for confirmation.

With --verify bench reads everything back: no acknowledged record may be lost, duplicated, out of order or corrupt, or have
another sequence number than the acknowledgement said. Otherwise the exit status is 1.

Examples:
  shardstream bench put --connections 16
  shardstream bench put-batch --batch 500 --shards 8 --verify
  shardstream bench queue --workers 256 --batch 1
  shardstream bench e2e --rate 200 --json
  shardstream bench subscribe --consumers 20 --shards 50 --rate 500
  shardstream bench subscribe --consumers 2 --batch 100 --rate 10000
  shardstream bench ceiling --batch 500`
}

type benchTarget struct {
	connect.EndpointFlags `set:"or_aws="`

	Sign       bool   `group:"Connection:" help:"Sign every request with the AWS credentials of the environment (default: only if the endpoint checks signatures)."`
	Insecure   bool   `group:"Connection:" help:"Trust any certificate of an https endpoint."`
	StreamName string `name:"stream" default:"shardstream-bench" group:"Stream:" help:"Stream to use. If it does not exist, it is created and deleted at the end (${default})."`
	Shards     int    `default:"4" want:"at least 1" group:"Stream:" help:"Number of shards if the stream is created (${default})."`
	Auto       bool   `group:"Stream:" help:"Give a created stream the record distribution AUTO, and put records without keys."`
	Keep       bool   `group:"Stream:" help:"Keep a stream that was created."`
	cli.JSONFlag
	cli.ConfirmFlag `group:"Stream:"`

	signIsSet bool // distinguishes --sign=false from the default
}

// benchStream is the default of --stream.
const benchStream = "shardstream-bench"

// AfterApply is called by kong.
func (f *benchTarget) AfterApply(command *kong.Context) error {
	f.signIsSet = cli.OriginOf(command, "sign").Rank != cli.ByDefault
	return f.EndpointFlags.AfterApply(command)
}

// confirmPuts asks before bench puts into a stream that others may use.
func (f *benchTarget) confirmPuts(e *cli.Env, s *bench.Stream) error {
	if s.Created() || f.StreamName == benchStream {
		return nil
	}
	return f.Confirm(e, fmt.Sprintf("Stream %s exists, and its consumers will get bench's random records", f.StreamName), "yes")
}

// discardRecords permanently deletes the records of a stream that bench is about to delete. The cluster keeps a deleted
// stream, so they would otherwise fill its disks and backups.
func (f *benchTarget) discardRecords(e *cli.Env) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(e.Ctx), 30*time.Second)
	defer cancel()
	gateway, err := f.Client(ctx)
	if err == nil {
		err = sdk.TrimAll(ctx, gateway, f.StreamName, f.Insecure)
	}
	switch {
	case errors.Is(err, sdk.ErrNoConsole): // no failure, because other servers keep no deleted streams
		fmt.Fprintf(e.Stderr, "note: bench can't erase its records, because the endpoint serves no console. Shardstream keeps them for "+
			"--keep-deleted, unless you run 'shardstream stream purge %s'\n", f.StreamName)
	case err != nil:
		return fmt.Errorf("the records of bench stay on the disks until you run 'shardstream stream purge %s': %w", f.StreamName, err)
	}
	return nil
}

// benchLoad is converted to bench.Load, so both must have the same fields in the same order.
type benchLoad struct {
	Connections int           `short:"c" default:"4" want:"1 to 100000" help:"Connections, each with one request in flight (${default})."`
	Duration    time.Duration `short:"d" default:"10s" want:"more than 0" help:"How long to put (${default})."`
	Size        int           `default:"1024" placeholder:"BYTES" want:"30 to 10485760" help:"Size of a record's data in bytes, at least 30 (${default})."`
	Keys        int           `default:"1000" want:"1 to 65536" help:"Partition keys of each connection (${default})."`
	Rate        float64       `placeholder:"RECORDS" want:"at least 0" help:"Records per second over all connections. As many as possible if 0."`
	Verify      bool          `help:"Read everything back and check it."`
}

type measurement func(context.Context, *bench.Stream) (*bench.Result, error)

// measure runs a measurement that puts records.
func (f *benchTarget) measure(e *cli.Env, run measurement) error {
	return f.measureUnasked(e, func(ctx context.Context, s *bench.Stream) (*bench.Result, error) {
		if err := f.confirmPuts(e, s); err != nil {
			return nil, err
		}
		return run(ctx, s)
	})
}

// measureUnasked opens the stream, runs a measurement and prints its result, without asking for confirmation. It then deletes a
// stream that it has created, unless --keep is set.
func (f *benchTarget) measureUnasked(e *cli.Env, run measurement) (err error) {
	if err := f.Err(); err != nil {
		return err
	}
	if f.StreamName, err = f.ResolveStream(e, f.StreamName); err != nil {
		return err
	}
	s, err := f.open(e)
	if err != nil {
		return err
	}
	defer func() {
		if s.Created() && !f.Keep {
			err = errors.Join(err, f.discardRecords(e))
		}
		err = errors.Join(err, s.Close(e.Ctx))
	}()
	r, err := run(e.Ctx, s)
	if err != nil {
		return err
	}
	return errors.Join(f.Print(e, r, r.Print), r.Err(), e.Ctx.Err())
}

type benchPut struct {
	benchTarget
	benchLoad
}

func (c *benchPut) Run(e *cli.Env) error { return c.put(e, c.benchLoad, 0) }

type benchPutBatch struct {
	benchTarget
	benchLoad
	Batch int `default:"100" want:"1 to 500" help:"Records in one PutRecords, 1 to 500 (${default})."`
}

func (c *benchPutBatch) Run(e *cli.Env) error { return c.put(e, c.benchLoad, c.Batch) }

// put measures PutRecords, or PutRecord if batch is 0.
func (f *benchTarget) put(e *cli.Env, l benchLoad, batch int) error {
	return f.measure(e, func(ctx context.Context, s *bench.Stream) (*bench.Result, error) {
		return s.Put(ctx, bench.Load(l), batch)
	})
}

type benchGet struct {
	benchTarget
	Connections int           `short:"c" default:"4" want:"at least 1" help:"Readers with one connection each, which share out the shards (${default})."`
	Duration    time.Duration `short:"d" default:"30s" help:"Stop after this time even before the end of the stream (${default})."`
	Limit       int           `default:"10000" want:"1 to 10000" help:"Maximum number of records in one GetRecords, 1 to 10000 (${default})."`
	Records     int           `default:"200000" want:"at least 0" help:"Records to put first if the stream is created (${default})."`
	Size        int           `default:"1024" placeholder:"BYTES" want:"30 to 10485760" help:"Size of their data in bytes (${default})."`
}

func (c *benchGet) Run(e *cli.Env) error {
	return c.measureUnasked(e, func(ctx context.Context, s *bench.Stream) (*bench.Result, error) { // it only reads an existing stream
		return s.Get(ctx, bench.Drain{Connections: c.Connections, Duration: c.Duration, Limit: c.Limit, Records: c.Records, Size: c.Size})
	})
}

type benchQueue struct {
	benchTarget
	Workers  int           `short:"c" default:"16" want:"1 to 100000" help:"Workers with one connection each (${default})."`
	Batch    int           `default:"10" want:"1 to 10" help:"Maximum number of records in one call, 1 to 10 (${default})."`
	Duration time.Duration `short:"d" default:"10s" want:"more than 0" help:"How long to receive and acknowledge (${default})."`
	Size     int           `default:"1024" placeholder:"BYTES" want:"30 to 50000" help:"Size of a record's data in bytes, at least 30 (${default})."`
}

func (benchQueue) Help() string {
	return `Creates a queue and deletes it at the end. In each round, bench puts a backlog and the workers empty it. The puts are not
measured. A failed call ends the run. If --stream exists, it must be on-demand and have no other producer.`
}

func (c *benchQueue) Run(e *cli.Env) error {
	return c.measure(e, func(ctx context.Context, s *bench.Stream) (*bench.Result, error) {
		return s.Work(ctx, bench.Work{Workers: c.Workers, Batch: c.Batch, Duration: c.Duration}, c.Size)
	})
}

// benchBatch is the --batch of e2e and subscribe.
type benchBatch struct {
	Batch *int `env:"-" placeholder:"N" want:"1 to 500" help:"Records in one PutRecords, 1 to 500 (default: one PutRecord per record)."`
}

// batchSize returns the number of records in one PutRecords, or 0 for PutRecord.
// It returns a usage error if the request would be too large.
func (f benchBatch) batchSize(recordSize int, auto bool) (int, error) {
	if f.Batch == nil {
		return 0, nil
	}
	if !auto {
		recordSize += len(client.PartitionKey(0, 0)) // all keys have the same length
	}
	if total := int64(*f.Batch) * int64(recordSize); total > kinesis.MaxRequestSize {
		return 0, cli.Usagef("--batch %d: %s bytes of data and partition keys exceed the PutRecords limit of %d MiB; lower --batch or --size",
			*f.Batch, text.Count(total), kinesis.MaxRequestSize>>20)
	}
	return *f.Batch, nil
}

type benchE2E struct {
	benchTarget
	benchBatch
	Connections int           `short:"c" default:"1" want:"1 to 100000" help:"Connections that put. Each shard has one more that reads (${default})."`
	Duration    time.Duration `short:"d" default:"10s" want:"more than 0" help:"How long to put (${default})."`
	Size        int           `default:"1024" placeholder:"BYTES" want:"30 to 10485760" help:"Size of a record's data in bytes, at least 30 (${default})."`
	Keys        int           `default:"1000" want:"1 to 65536" help:"Partition keys of each connection (${default})."`
	Rate        float64       `default:"200" placeholder:"RECORDS" want:"at least 0" help:"Records per second over all connections (${default}). As many as possible if 0."`
	Poll        time.Duration `default:"1ms" want:"at least 0" help:"How long a reader waits after an empty response (${default}). AWS allows 5 calls per second and shard."`
	Verify      bool          `help:"Read everything back and check it."`
}

func (c *benchE2E) Run(e *cli.Env) error {
	batch, err := c.batchSize(c.Size, c.Auto)
	if err != nil {
		return err
	}
	l := benchLoad{c.Connections, c.Duration, c.Size, c.Keys, c.Rate, c.Verify}
	return c.measure(e, func(ctx context.Context, s *bench.Stream) (*bench.Result, error) {
		return s.EndToEnd(ctx, bench.Load(l), batch, c.Poll)
	})
}

type benchSubscribe struct {
	benchTarget
	benchBatch
	Consumers   int           `default:"20" want:"at least 1" help:"Consumers to register. Each subscribes to every shard (${default})."`
	HTTP2       bool          `name:"http2" help:"Subscribe over HTTP/2, not over one HTTP/1.1 connection per subscription."`
	Connections int           `short:"c" default:"4" want:"1 to 100000" help:"Connections that put (${default})."`
	Duration    time.Duration `short:"d" default:"10s" want:"more than 0" help:"How long to put (${default})."`
	Size        int           `default:"1024" placeholder:"BYTES" want:"30 to 10485760" help:"Size of a record's data in bytes, at least 30 (${default})."`
	Keys        int           `default:"1000" want:"1 to 65536" help:"Partition keys of each connection (${default})."`
	Rate        float64       `default:"100" placeholder:"RECORDS" want:"at least 0" help:"Records per second over all connections (${default}). As many as possible if 0."`
}

func (c *benchSubscribe) Run(e *cli.Env) error {
	batch, err := c.batchSize(c.Size, c.Auto)
	if err != nil {
		return err
	}
	l := benchLoad{c.Connections, c.Duration, c.Size, c.Keys, c.Rate, false}
	return c.measure(e, func(ctx context.Context, s *bench.Stream) (*bench.Result, error) {
		return s.Subscribe(ctx, bench.Load(l), batch, c.Consumers, c.HTTP2)
	})
}

type benchCeiling struct {
	benchTarget
	benchLoad
	Batch int  `default:"100" want:"0 to 500" help:"Records in one PutRecords, 1 to 500. 0 measures PutRecord (${default})."`
	Alone bool `help:"Measure only the ceiling, not the endpoint."`
}

func (benchCeiling) Help() string {
	return `First puts to a server inside this process, which reads, decodes and responds like a gateway but stores nothing. Then
puts to the endpoint with the same client. The ratio shows how close the endpoint comes to the limit of this client,
HTTP and this machine.`
}

func (c *benchCeiling) Run(e *cli.Env) error {
	if c.Verify {
		return cli.Usagef("--verify: the ceiling stores nothing that could be verified")
	}
	load := bench.Load(c.benchLoad)
	ceiling, err := bench.Ceiling(e.Ctx, bench.Config{Name: c.StreamName, Auto: c.Auto, Progress: e.Progress(!c.JSON)},
		discard.Put, load, c.Batch)
	if err != nil {
		return err
	}
	if err := errors.Join(c.Print(e, ceiling, ceiling.Print), ceiling.Err(), e.Ctx.Err()); err != nil || c.Alone {
		return err
	}
	return c.measure(e, func(ctx context.Context, s *bench.Stream) (*bench.Result, error) {
		r, err := s.Put(ctx, load, c.Batch)
		if err == nil {
			r.OfCeiling = r.RecordsPerSecond / ceiling.RecordsPerSecond
		}
		return r, err
	})
}
