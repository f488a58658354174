package realclients

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"golang.org/x/sync/errgroup"

	"shardstream/test/harness/proctest"
)

// BenchmarkKCLWork measures the time from a put until KCL 3 has processed the record. The KCL has its
// default settings, so it uses fan-out. It works for a fixed time on each batch, and then checkpoints.
// Each case makes 100 single puts per second into one shard for 12 minutes.
//
//	test/clients/install.sh kcl3
//	SHARDSTREAM_CLIENTS=1 go test ./test/e2e/realclients -v -run '^$' -bench KCLWork -timeout 1h
func BenchmarkKCLWork(b *testing.B) {
	if os.Getenv("SHARDSTREAM_CLIENTS") == "" {
		b.Skip("SKIPPED: set SHARDSTREAM_CLIENTS to run this")
	}
	b.Run("50ms", func(b *testing.B) { measureKCLWork(b, 50, 0) })
	b.Run("500ms", func(b *testing.B) { measureKCLWork(b, 500, 3) })
	b.Run("500ms-interval-1s", func(b *testing.B) { measureKCLWork(b, 500, 3, "--fan-out-interval", "1s") })
}

func measureKCLWork(b *testing.B, workMillis, warmUpMinutes int, serverArgs ...string) {
	s := startServer(b, serverArgs...)
	c := s.client(b)
	proctest.CreateStream(b, c, "kcl", 1)
	var log workLog
	env := clientEnv("ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM=kcl", "APPLICATION=application", "WORKER=w1", "DEFAULTS=1")
	launch(b, "worker", env, log.add, proctest.Java("kcl3", "Worker", "-DdisableWorkerMetrics=true", fmt.Sprint("-DworkMillis=", workMillis))...)
	put := func() error {
		data := fmt.Appendf(nil, "%-100d", time.Now().UnixMilli())
		_, err := c.PutRecord(b.Context(), &kinesis.PutRecordInput{StreamName: aws.String("kcl"), PartitionKey: aws.String("key"), Data: data})
		return err
	}
	proctest.Eventually(b, func() error { // the worker starts at LATEST
		must(b, put())
		if len(log.take().ages) == 0 {
			return errors.New("the worker has processed no record")
		}
		return nil
	})

	var ages []int64
	var puts errgroup.Group
	puts.SetLimit(64)
	due := time.Now()
	for minute := 1; minute <= 12; minute++ {
		for range 100 * 60 {
			due = due.Add(time.Second / 100)
			time.Sleep(time.Until(due))
			puts.Go(put)
		}
		w := log.take()
		b.Logf("minute %2d: %5d records, age p50 %d ms, p99 %d ms; %d batches, size p50 %d, max %d; MillisBehindLatest p50 %d; puts %s late",
			minute, len(w.ages), percentile(w.ages, 50), percentile(w.ages, 99), len(w.sizes), percentile(w.sizes, 50), percentile(w.sizes, 100),
			percentile(w.behind, 50), time.Since(due).Round(time.Second))
		if len(w.ages) == 0 {
			b.Error("the worker has stalled")
		}
		if minute > warmUpMinutes {
			ages = append(ages, w.ages...)
		}
	}
	must(b, puts.Wait())
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(percentile(ages, 99)), "p99-age-ms")
}

// workSamples describes what a worker has processed.
type workSamples struct {
	ages   []int64 // of each record, in milliseconds
	sizes  []int64 // of each batch, in records
	behind []int64 // the MillisBehindLatest of each batch
}

// workLog collects samples from the lines that a worker prints.
type workLog struct {
	mu      sync.Mutex
	samples workSamples
}

func (l *workLog) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var size, behind, putAt int64
	if _, err := fmt.Sscanf(line, "batch %d %d", &size, &behind); err == nil {
		l.samples.sizes = append(l.samples.sizes, size)
		l.samples.behind = append(l.samples.behind, behind)
	}
	_, data, _ := strings.Cut(line, " key ")
	if _, err := fmt.Sscan(data, &putAt); err == nil {
		l.samples.ages = append(l.samples.ages, time.Now().UnixMilli()-putAt)
	}
}

// take returns the samples since the previous call.
func (l *workLog) take() workSamples {
	l.mu.Lock()
	defer l.mu.Unlock()
	samples := l.samples
	l.samples = workSamples{}
	return samples
}

// percentile sorts the values and returns their pth percentile, or 0 if there are none.
func percentile(values []int64, p int) int64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[(len(values)-1)*p/100]
}
