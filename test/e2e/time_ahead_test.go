package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// TestTimeJustAhead starts each kind of reader at a time that has not come yet, while records arrive.
// Each must begin with the first record from that time on.
func TestTimeJustAhead(t *testing.T) {
	t.Parallel()
	var invoked atomic.Value // the data of the first record that the function gets
	function := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct {
			Records []struct{ Kinesis struct{ Data []byte } }
		}
		if json.NewDecoder(r.Body).Decode(&event) == nil && len(event.Records) > 0 {
			invoked.CompareAndSwap(nil, string(event.Records[0].Kinesis.Data))
		}
	}))
	defer function.Close()
	n := startIn(t, t.TempDir(), "--transition-delay", "0", "--stream", "orders:1", "--queues-on-provisioned", "--function", "f="+function.URL)
	c, name, shard := client(n.endpoint), new("orders"), new("shardId-000000000000")
	consumer := proctest.RegisterConsumer(t, c, *name, "c")
	at := time.Now().Add(1800 * time.Millisecond).Truncate(time.Millisecond)
	from := at.UTC().Format(time.RFC3339Nano)

	// first returns the data of an iterator's first record that is not from before notBefore.
	first := func(t *testing.T, kind types.ShardIteratorType, at *time.Time, notBefore time.Time) (data string) {
		in := &kinesis.GetShardIteratorInput{StreamName: name, ShardId: shard, ShardIteratorType: kind, Timestamp: at}
		i, err := c.GetShardIterator(t.Context(), in)
		must(t, err)
		return awaitText(t, func() string {
			out, err := c.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: i.ShardIterator})
			must(t, err)
			for _, r := range out.Records {
				if !r.ApproximateArrivalTimestamp.Round(time.Millisecond).Before(notBefore) {
					return string(r.Data)
				}
			}
			return ""
		})
	}
	readers := map[string]func(*testing.T) string{
		"iterator": func(t *testing.T) string { return first(t, types.ShardIteratorTypeAtTimestamp, &at, time.Time{}) },
		"subscription": func(t *testing.T) string {
			position := &types.StartingPosition{Type: types.ShardIteratorTypeAtTimestamp, Timestamp: &at}
			out, err := c.SubscribeToShard(t.Context(), &kinesis.SubscribeToShardInput{
				ConsumerARN: &consumer, ShardId: shard, StartingPosition: position,
			})
			must(t, err)
			defer out.GetStream().Close()
			for event := range out.GetStream().Events() {
				if e, ok := event.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent); ok && len(e.Value.Records) > 0 {
					return string(e.Value.Records[0].Data)
				}
			}
			return ""
		},
		"mapping": func(t *testing.T) string {
			l, seconds := lambda{t, n.endpoint, "dev"}, float64(at.UnixMilli())/1000
			l.expect(l.create(fmt.Sprintf(`,"StartingPosition":"AT_TIMESTAMP","StartingPositionTimestamp":%.3f`, seconds)), "202 ")
			return awaitText(t, func() string { data, _ := invoked.Load().(string); return data })
		},
		"queue": func(t *testing.T) string {
			j := &jobs{n, t, t.TempDir()}
			j.queue("create", "q", *name, "--from", from)
			j.work(`echo "$(cat)" >> got`, "--concurrency", "1")
			return j.awaitLines("got", 1)[0]
		},
		"channel": func(t *testing.T) string {
			succeeds(t, "channel", "create", "c", *name, "--bucket", "lake", "--key-template", "part", "--freshness", "1s",
				"--from", from, "--endpoint", n.endpoint)
			return awaitText(t, func() string {
				var lines []string
				objects, _ := filepath.Glob(filepath.Join(n.dir, "buckets", "lake", "part*"))
				for _, object := range objects {
					data, _ := os.ReadFile(object)
					lines = append(lines, strings.Fields(string(data))...)
				}
				if len(lines) == 0 {
					return ""
				}
				return slices.Min(lines)
			})
		},
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for kind, read := range readers {
		wg.Go(func() {
			t.Run(kind, func(t *testing.T) {
				if got, want := read(t), first(t, types.ShardIteratorTypeTrimHorizon, nil, at); got != want {
					t.Errorf("begins with record %s, want %s", got, want)
				}
			})
		})
	}
	pace := time.Tick(20 * time.Millisecond)
	for i, last := 1000, false; !last; i++ {
		last = (<-pace).After(at.Add(100 * time.Millisecond))
		_, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: name, PartitionKey: name, Data: fmt.Append(nil, i)})
		must(t, err)
	}
}

// awaitText returns the first result of get that is not empty.
func awaitText(t *testing.T, get func() string) (text string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if text = get(); text == "" {
			return errors.New("no record yet")
		}
		return nil
	})
	return text
}
