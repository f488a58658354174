//go:build linux

package rehearsal

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"shardstream/test/harness/history"
	"shardstream/test/harness/testkit"
)

const (
	orders      = "shop-orders"
	orderPace   = 50 * time.Millisecond
	leastServed = 0.999
	slowPut     = time.Second
	lateCopy    = 15 * time.Second
)

// shop is the well-behaved tenant's encrypted stream of orders, with a channel, a mirror and enhanced fan-out applications.
type shop struct {
	*deployment
	*producer
	log           *logbook
	key           *accessKey
	api, atMirror *kinesis.Client
	subscribers   []*subscriber

	mu    sync.Mutex
	calls []call
}

type call struct {
	span
	err error
}

func openShop(s *deployment, log *logbook) *shop {
	p := &shop{deployment: s, log: log, key: keyOf("SHOP1")}
	p.api = s.client(s.Endpoint(), s.links.Clients, p.key)
	p.atMirror = s.client(s.mirror.Endpoint(), s.links.Clients, keyOf("ADMIN"))
	p.producer = newProducer(s.t, p.api, orders, 6)
	s.MustRun("stream", "encryption", orders, "on")
	s.MustRun("channel", "create", "orders", orders, "--role", "shop", "--bucket", "s3://lake/orders", "--from", "trim-horizon", "--freshness", "10s")
	s.MustRun("mirror", "create", orders, "--role", "first-site", "--endpoint", s.mirror.Endpoint())
	for _, name := range []string{"billing", "shipping", "fraud"} {
		p.subscribers = append(p.subscribers, startSubscriber(s.t, s.client(s.Endpoint(), s.links.Clients, p.key), log, p.producer, name))
	}
	return p
}

// takeOrders does not wait for earlier puts, so an outage counts with its whole length. putPatience bounds the open calls.
func (p *shop) takeOrders(ctx context.Context) {
	var open sync.WaitGroup
	defer open.Wait()
	every(ctx, orderPace, func(n int) {
		open.Go(func() {
			count := 1 + n%2*3
			if n%20 == 19 {
				count = 100
			}
			records := make([][]byte, count)
			for i := range records {
				records[i] = fmt.Appendf(nil, `{"order":%q,"number":%d}`+"\n", rand.Text(), n)
			}
			began := time.Now()
			err := p.put(ctx, p.api, records...)
			p.log.observe(slowOrders, began, err != nil || time.Since(began) > slowPut)
			p.mu.Lock()
			defer p.mu.Unlock()
			p.calls = append(p.calls, call{span{began, time.Now()}, err})
		})
	})
}

// watchMirror observes whether the second site has recent records.
func (p *shop) watchMirror(ctx context.Context) {
	every(ctx, time.Second, func(n int) {
		from := p.oldest(p.shards[n%len(p.shards)])
		from.ShardIteratorType = types.ShardIteratorTypeAtTimestamp
		from.Timestamp = new(time.Now().Add(-lateCopy))
		var out *kinesis.GetRecordsOutput
		at, err := p.atMirror.GetShardIterator(ctx, from)
		if err == nil {
			out, err = p.atMirror.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: at.ShardIterator, Limit: new(int32(1))})
		}
		p.log.observe(lateMirror, time.Now(), err != nil || len(out.Records) == 0)
	})
}

// checkAvailability leaves out the puts that overlap an excused time.
func (p *shop) checkAvailability(excused []span) {
	var took []time.Duration
	failed := 0
	for _, c := range p.calls {
		if slices.ContainsFunc(excused, c.overlaps) {
			continue
		}
		took = append(took, c.length().Round(time.Millisecond))
		if c.err != nil {
			if failed++; failed <= 5 || failed%50 == 0 {
				p.t.Logf("a put %v failed: %v", c.span, c.err)
			}
		}
	}
	if len(took) < len(p.calls)/2 {
		p.t.Fatalf("only %d of %d puts count", len(took), len(p.calls))
	}
	slices.Sort(took)
	served := 1 - float64(failed)/float64(len(took))
	p.t.Logf("%.3f %% of %d puts succeeded, and %d more were excused; median %v, p99 %v, longest %v",
		100*served, len(took), len(p.calls)-len(took), took[len(took)/2], took[len(took)*99/100], took[len(took)-1])
	if served < leastServed {
		p.t.Errorf("%d puts of the well-behaved tenant failed", failed)
	}
}

// checkRecords checks the stream, and that the subscribers, the bucket and the second site have each of its records once.
func (p *shop) checkRecords() {
	stored := p.verify(p.t, p.api)
	for _, s := range p.subscribers {
		s.checkRecords(stored)
	}

	p.MustRun("channel", "status", "orders", "--wait")
	var want []string
	for _, r := range stored {
		want = append(want, r.Value)
	}
	slices.Sort(want)
	if got := p.delivered(); !slices.Equal(got, want) {
		p.t.Errorf("the channel's %d records differ from the stream's %d", len(got), len(want))
	}

	p.MustRun("mirror", "status", orders, "--wait", "--endpoint", p.mirror.Endpoint())
	_, err := history.CompareMirror(p.t.Context(), p.api, p.atMirror, orders, time.Time{})
	testkit.Must(p.t, err)
}

// delivered returns the sorted digests of the lines in the channel's objects.
func (p *shop) delivered() (digests []string) {
	store := p.s3()
	pages := s3.NewListObjectsV2Paginator(store, &s3.ListObjectsV2Input{Bucket: new("lake"), Prefix: new("orders/")})
	for pages.HasMorePages() {
		page, err := pages.NextPage(p.t.Context())
		testkit.Must(p.t, err)
		for _, o := range page.Contents {
			object, err := store.GetObject(p.t.Context(), &s3.GetObjectInput{Bucket: page.Name, Key: o.Key})
			testkit.Must(p.t, err)
			text, err := io.ReadAll(object.Body)
			object.Body.Close()
			testkit.Must(p.t, err)
			for line := range bytes.Lines(text) {
				digests = append(digests, digest(line))
			}
		}
	}
	slices.Sort(digests)
	return digests
}
