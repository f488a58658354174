// Package load has the clients of a chaos run: writers, all kinds of readers, workers of a queue,
// functions of mappings, and a client that reshards. They use only the public APIs. What they do and get becomes a
// judge.History.
//
// The package does not check the records. Only errors that no client should ever get are
// reported directly, as Complaints.
package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
)

const (
	writePace = 20 * time.Millisecond // time between two requests of a writer
	maxBatch  = 20                    // maximum number of records in a PutRecords
)

type Config struct {
	Stream    string
	Shards    int32
	Endpoints []string     // of the gateways; clients use them in turn
	HTTP      *http.Client // can reach the endpoints
	// Key signs all requests. The default suits gateways without authentication.
	Key     aws.CredentialsProvider
	Writers int
	// Slowdown multiplies the pauses between the calls of writers, readers and workers; default 1.
	Slowdown int
	// Probe is the time between two puts of a prober; default 500 ms. There is one prober for each
	// gateway and each initial shard. A prober puts to the shard's first hash key, and so measures how
	// long that key accepts no writes.
	Probe   time.Duration
	Padding int // maximum number of random bytes that are added to a record's data; default 200
	Seed    uint64
	// Observe gets the result of each call of the probers and of the readers that poll a shard. The subject
	// is "STREAM/SHARD", or "STREAM/" if the shard is unknown.
	Observe func(client, subject string, called time.Time, served bool)
	Style
}

type Style struct {
	// Stay makes each writer use only one gateway, instead of all in turn.
	Stay bool
	// Quiet makes clients only put and read, and reshard through the first gateway.
	// Other calls would refresh what gateways know about a stream.
	Quiet bool
	// Encrypted encrypts the stream. Unless Quiet is set, clients also stop and start
	// the encryption. Gateways need a keyring.
	Encrypted bool
	// Limited makes records so large that shards reach AWS's limits, which the brokers
	// must enforce.
	Limited bool
	// Queue adds a queue and its workers. Gateways must allow queues on provisioned streams.
	Queue bool
	// Leases adds clients of the lease store.
	Leases bool
	// Mappings adds two event source mappings. The caller serves their Functions.
	Mappings bool
	// Auto makes the stream on-demand, with the RecordDistributionStrategy AUTO. Only the cluster
	// reshards such a stream.
	Auto bool
	// KeysAway means that gateways lose their keys at times, and that nothing else fails.
	KeysAway bool
}

func (s Style) String() string {
	var words []string
	for word, on := range map[string]bool{
		"stay": s.Stay, "quiet": s.Quiet, "encrypted": s.Encrypted, "limited": s.Limited,
		"queue": s.Queue, "leases": s.Leases, "mappings": s.Mappings, "auto": s.Auto,
	} {
		if on {
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

// Load is a running set of clients.
type Load struct {
	Mappings []*Mapping // empty without Style.Mappings

	cfg     Config
	started time.Time
	rec     *recorder
	paused  atomic.Bool
	clients []*kinesis.Client // one per gateway, without retries
	retries []*kinesis.Client // with the SDK's retries; one per gateway, except with Style.Auto

	subscribers []*kinesis.Client // one per gateway, without retries or timeout
	consumer    *string           // ARN; nil if the program has no consumers
	queue       *queue            // nil without Style.Queue

	stopWriting, stopReading, stopWorking context.CancelFunc
	writers, readers, workers             sync.WaitGroup
}

// New creates the stream, waits until it is ACTIVE, and adds a consumer and the queue.
func New(ctx context.Context, cfg Config) (*Load, error) {
	cfg.Probe = cmp.Or(cfg.Probe, 500*time.Millisecond)
	cfg.Padding = cmp.Or(cfg.Padding, 200)
	cfg.Slowdown = cmp.Or(cfg.Slowdown, 1)
	if cfg.Key == nil {
		cfg.Key = credentials.NewStaticCredentialsProvider("dev", "s", "")
	}
	if cfg.Limited {
		cfg.Padding = max(cfg.Padding, 8<<10)
	}
	l := &Load{cfg: cfg, started: time.Now(), rec: &recorder{keysAway: cfg.KeysAway}}
	endless := *cfg.HTTP
	endless.Timeout = 0
	for _, e := range cfg.Endpoints {
		l.clients = append(l.clients, l.newClient(e, cfg.HTTP, aws.NopRetryer{}))
		l.retries = append(l.retries, l.newClient(e, cfg.HTTP, retry.NewStandard()))
		l.subscribers = append(l.subscribers, l.newClient(e, &endless, aws.NopRetryer{}))
	}
	in := &kinesis.CreateStreamInput{StreamName: &cfg.Stream, ShardCount: &cfg.Shards}
	if cfg.Auto {
		in.ShardCount, in.RecordDistributionStrategy = nil, types.RecordDistributionStrategyAuto
		l.retries = []*kinesis.Client{l.balancedClient(true)} // another gateway would choose other shards
	}
	if _, err := l.clients[0].CreateStream(ctx, in); err != nil {
		return nil, err
	}
	if err := l.awaitActive(ctx); err != nil {
		return nil, err
	}
	if cfg.Encrypted {
		if err := l.encrypt(ctx, 0, true); err != nil {
			return nil, err
		}
		if err := l.awaitActive(ctx); err != nil {
			return nil, err
		}
	}
	if cfg.Queue {
		if err := l.createQueue(ctx); err != nil {
			return nil, err
		}
	}
	if cfg.Leases {
		if err := l.createLeaseTable(ctx); err != nil {
			return nil, err
		}
	}
	if cfg.Mappings {
		if err := l.createMappings(ctx); err != nil {
			return nil, err
		}
	}
	return l, l.register(ctx)
}

func (l *Load) awaitActive(ctx context.Context) error {
	for {
		out, err := l.clients[0].DescribeStreamSummary(ctx, &kinesis.DescribeStreamSummaryInput{StreamName: &l.cfg.Stream})
		if err == nil && out.StreamDescriptionSummary.StreamStatus == types.StreamStatusActive {
			if l.cfg.Auto && out.StreamDescriptionSummary.RecordDistributionStrategy != types.RecordDistributionStrategyAuto {
				return errors.New("the program ignores the RecordDistributionStrategy")
			}
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s is not ACTIVE: %w", l.cfg.Stream, errors.Join(ctx.Err(), err))
		}
		wait.For(ctx, 20*time.Millisecond)
	}
}

func (l *Load) Start(ctx context.Context) {
	writing, stopWriting := context.WithCancel(ctx)
	reading, stopReading := context.WithCancel(ctx)
	working, stopWorking := context.WithCancel(ctx)
	l.stopWriting, l.stopReading, l.stopWorking = stopWriting, stopReading, stopWorking
	if l.queue != nil {
		for w := range workers {
			l.workers.Go(func() { l.work(working, writing, w) })
		}
	}
	if l.cfg.Leases {
		for id := range leaseWriters + leaseReaders {
			l.writers.Go(func() { l.useLeases(writing, id) })
		}
	}
	for w := range l.cfg.Writers {
		l.writers.Go(func() { l.write(writing, w) })
	}
	for _, s := range l.listShards(ctx, 0) {
		for gateway := range l.clients {
			l.writers.Go(func() { l.probe(writing, gateway, *s.HashKeyRange.StartingHashKey) })
		}
	}
	if !l.cfg.Quiet {
		for m := range makers {
			l.writers.Go(func() { l.makeStreams(writing, m) })
		}
		if l.cfg.Encrypted {
			l.writers.Go(func() { l.changeEncryption(writing) })
		}
	}
	l.readers.Go(func() { l.followAll(reading, "follower", l.pollShard) })
	if l.consumer != nil {
		l.readers.Go(func() { l.followAll(reading, "subscriber", l.subscribeShard) })
	}
	l.readers.Go(func() { l.glance(reading) })
}

// StopWriting stops the writers after their current requests.
func (l *Load) StopWriting() {
	l.stopWriting()
	l.writers.Wait()
}

func (l *Load) Stop() {
	l.StopWriting()
	l.stopReading()
	l.stopWorking()
	l.readers.Wait()
	l.workers.Wait()
}

// Pause pauses the writers, or resumes them.
func (l *Load) Pause(on bool) { l.paused.Store(on) }

// paced returns the length of a pause between two calls.
func (l *Load) paced(d time.Duration) time.Duration { return d * time.Duration(l.cfg.Slowdown) }

// Now returns the time since the start of the history.
func (l *Load) Now() judge.Time { return time.Since(l.started) }

// Started returns the wall clock's time at the start of the history.
func (l *Load) Started() time.Time { return l.started }

// Complaints returns and clears the errors that no client should ever get. Whatever is broken, the
// server may answer with a 5xx or not at all, but must not blame the client.
func (l *Load) Complaints() []string { return l.rec.takeComplaints() }

// History returns what the clients have done and got. After Finish, it includes the final
// readings.
func (l *Load) History() *judge.History {
	h := l.rec.history()
	h.StartedMs, h.Auto = l.started.UnixMilli(), l.cfg.Auto
	if q := l.queue; q != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		h.Queue = &judge.Queue{MaxReceives: maxReceives, Reliable: l.cfg.KeysAway, Deliveries: slices.Clone(q.deliveries)}
	}
	return h
}

// Counts returns the number of records that were put, that were acknowledged, and whose
// outcome is unknown.
func (l *Load) Counts() (put, acknowledged, unknown int) { return l.rec.counts() }

// client returns the client of gateway n, modulo the number of gateways.
func (l *Load) client(n int) *kinesis.Client { return l.clients[n%len(l.clients)] }

// judgeError interprets an error of a request. refused is true if the request certainly
// changed nothing. complaint is set if the error blames the client.
func judgeError(err error) (refused bool, complaint string) {
	var api smithy.APIError
	if !errors.As(err, &api) {
		return false, ""
	}
	var response interface{ HTTPStatusCode() int }
	if errors.As(err, &response) && response.HTTPStatusCode() >= 500 {
		return false, ""
	}
	switch api.(type) {
	case *types.ProvisionedThroughputExceededException, *types.LimitExceededException, *types.ThrottlingException:
		return true, ""
	}
	switch api.ErrorCode() {
	case "InternalFailure", "ServiceUnavailable", "InternalFailureException":
		return false, ""
	}
	return true, api.ErrorCode() + ": " + api.ErrorMessage()
}

// recorder collects the history. Any goroutine may call its methods.
type recorder struct {
	keysAway bool // errors of the key service are expected

	mu         sync.Mutex
	puts       []judge.Put
	readings   []judge.Reading
	shards     []judge.Shard
	complaints []string
	streamOps  []judge.StreamOp
	leaseOps   []judge.LeaseOp
	names      names
}

func (r *recorder) put(p ...judge.Put) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.puts = append(r.puts, p...)
}

func (r *recorder) reading(x judge.Reading) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readings = append(r.readings, x)
}

func (r *recorder) complain(what string, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if expected := r.keysAway && strings.HasPrefix(text, "KMS"); !expected && len(r.complaints) < 100 {
		r.complaints = append(r.complaints, what+": "+text)
	}
}

func (r *recorder) takeComplaints() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.complaints
	r.complaints = nil
	return c
}

func (r *recorder) history() *judge.History {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &judge.History{Puts: slices.Clone(r.puts), Readings: slices.Clone(r.readings), Shards: slices.Clone(r.shards)}
}

func (r *recorder) counts() (put, acknowledged, unknown int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.puts {
		switch p.Outcome {
		case judge.Acknowledged:
			acknowledged++
		case judge.Unknown:
			unknown++
		}
	}
	return len(r.puts), acknowledged, unknown
}
