package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"shardstream/internal/bench/client"
	"shardstream/internal/wait"
)

const (
	applications = 50
	renewers     = 20 * applications // connections
	// renewalsPerScan is how often KCL 3 renews each lease between two scans of its table.
	renewalsPerScan = 6
)

// These are the requests of KCL 3.
const (
	createTable = `{"TableName":"app-%d","BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"leaseKey","KeyType":"HASH"}],
"AttributeDefinitions":[{"AttributeName":"leaseKey","AttributeType":"S"},{"AttributeName":"leaseOwner","AttributeType":"S"}],
"GlobalSecondaryIndexes":[{"IndexName":"LeaseOwnerToLeaseKeyIndex","Projection":{"ProjectionType":"KEYS_ONLY"},
"KeySchema":[{"AttributeName":"leaseOwner","KeyType":"HASH"},{"AttributeName":"leaseKey","KeyType":"RANGE"}]}]}`
	putLease = `{"TableName":"app-%d","Item":{"leaseKey":{"S":"shardId-%012d"},"leaseOwner":{"S":"worker-%d"},"entityType":{"S":"LEASE"},
"checkpoint":{"S":"%056[2]d"},"checkpointSubSequenceNumber":{"N":"0"},"leaseCounter":{"N":"0"},"ownerSwitchesSinceCheckpoint":{"N":"0"},
"startingHashKey":{"S":"%038[2]d"},"endingHashKey":{"S":"%038[2]d"}}}`
	renewLease = `{"TableName":"app-%d","Key":{"leaseKey":{"S":"shardId-%012d"}},"ReturnValuesOnConditionCheckFailure":"ALL_OLD",
"Expected":{"checkpointOwner":{"Exists":false},"leaseCounter":{"Value":{"N":"%d"}}},
"AttributeUpdates":{"leaseCounter":{"Action":"PUT","Value":{"N":"%d"}},"throughputKBps":{"Action":"PUT","Value":{"N":"3.815199"}}}}`
	scanLeases = `{"TableName":"app-%d","Segment":0,"TotalSegments":1}`
)

// fleet plays all applications. Lease i belongs to application i%applications and renewer i%renewers.
type fleet struct {
	kinesis, dynamo *client.Target
	counters        []int // one for each lease
}

func call(ctx context.Context, c *client.Conn, t *client.Target, op, format string, args ...any) ([]byte, error) {
	status, body, err := c.Do(ctx, t.NewRequest(op, fmt.Appendf(nil, format, args...)))
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s: HTTP %d %.200s", op, status, body)
	}
	return body, err
}

// connect runs work on n connections at once.
func (f *fleet) connect(n int, work func(c *client.Conn, i int)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			c := f.kinesis.NewConn()
			defer c.Close()
			work(c, i)
		})
	}
	wg.Wait()
}

func (f *fleet) create(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	f.connect(applications, func(c *client.Conn, app int) {
		_, err := call(ctx, c, f.dynamo, "CreateTable", createTable, app)
		for i := app; i < len(f.counters) && err == nil && ctx.Err() == nil; i += applications {
			_, err = call(ctx, c, f.dynamo, "PutItem", putLease, app, i, i%renewers)
		}
		if err != nil {
			fail(err)
		}
	})
	return context.Cause(ctx)
}

func (f *fleet) renew(ctx context.Context, c *client.Conn, n int) error {
	i := n % len(f.counters)
	body, err := call(ctx, c, f.dynamo, "UpdateItem", renewLease, i%applications, i, f.counters[i], f.counters[i]+1)
	var refusal struct{ Item json.RawMessage }
	// Nobody else writes, so a failed condition means that a renewal without an answer had an effect.
	if err == nil || json.Unmarshal(body, &refusal) == nil && refusal.Item != nil {
		f.counters[i]++
	}
	return err
}

func (f *fleet) scan(ctx context.Context, c *client.Conn, n int) error {
	_, err := call(ctx, c, f.dynamo, "Scan", scanLeases, n%applications)
	return err
}

// put writes to shard n, modulo the number of shards.
func (f *fleet) put(ctx context.Context, c *client.Conn, n int) error {
	_, err := call(ctx, c, f.kinesis, "PutRecord", `{"StreamName":"work","PartitionKey":"k","ExplicitHashKey":"%.0f","Data":"%0*d"}`,
		(float64(n%shards)+0.5)*(1<<128)/shards, recordSize/3*4, 0)
	return err
}

// touch writes a lease that no renewer has.
func (f *fleet) touch(ctx context.Context, c *client.Conn, _ int) error {
	_, err := call(ctx, c, f.dynamo, "PutItem", putLease, 0, len(f.counters), 0)
	return err
}

type request func(ctx context.Context, c *client.Conn, n int) error

type latencies struct {
	ms     []float64 // of the calls that succeeded, sorted
	failed int
}

func (l latencies) String() string {
	if len(l.ms) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f / %.1f", l.ms[len(l.ms)/2], l.ms[len(l.ms)*99/100])
}

// offer sends requests on a fixed schedule until ctx ends. A latency begins when its request is due.
func (f *fleet) offer(ctx context.Context, perSecond float64, connections int, send request) (l latencies) {
	if perSecond == 0 {
		return l
	}
	var mu sync.Mutex
	began := time.Now()
	f.connect(connections, func(c *client.Conn, n int) {
		for ; ctx.Err() == nil; n += connections {
			due := began.Add(time.Duration(float64(n) / perSecond * float64(time.Second)))
			if wait.For(ctx, time.Until(due)) != nil {
				return
			}
			err := send(context.WithoutCancel(ctx), c, n)
			mu.Lock()
			if err != nil {
				if l.failed++; l.failed == 1 {
					fmt.Fprintln(os.Stderr, "the first failed call of a load:", err)
				}
			} else {
				l.ms = append(l.ms, time.Since(due).Seconds()*1000)
			}
			mu.Unlock()
		}
	})
	slices.Sort(l.ms)
	return l
}

// load offers rate renewals a second, their scans and 200 puts a second, until during returns.
func (f *fleet) load(ctx context.Context, rate float64, during func()) (renewals, scans, puts latencies) {
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { renewals = f.offer(ctx, rate, renewers, f.renew) })
	wg.Go(func() { scans = f.offer(ctx, rate/float64(leasesPerApp())/renewalsPerScan, applications, f.scan) })
	wg.Go(func() { puts = f.offer(ctx, 200, 32, f.put) })
	during()
	stop()
	wg.Wait()
	return renewals, scans, puts
}
