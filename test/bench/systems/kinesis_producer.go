package systems

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/segmentio/asm/base64"

	"shardstream/internal/bench/client"
	"shardstream/stream"
	"shardstream/test/bench/workload"
	"shardstream/test/harness/zones"
)

// A kinesisProducer sends a single record with PutRecord, and several with PutRecords.
type kinesisProducer struct {
	conn    *client.Conn
	target  *client.Target
	stream  string
	skew    *rand.Zipf // chooses among hashKeys; nil if the partition keys choose the shards
	added   int
	body    []byte // an unfinished PutRecords request
	request client.Request
}

// Producer implements Deployment.
func (k *Kinesis) Producer(machine int) (workload.Producer, error) {
	streams := k.streamsIn(zones.Of(machine))
	to := streams[k.producers%len(streams)]
	k.producers++
	p := &kinesisProducer{conn: k.dial(to.Target), target: to.Target, stream: to.Name}
	if k.skewedKeys {
		p.skew = rand.NewZipf(rand.New(rand.NewPCG(uint64(k.producers), 0)), 1.1, 1, uint64(len(hashKeys)-1))
	}
	return p, nil
}

// hashKeys holds the hash keys of a skewed load. Partition keys can't repeat, because they identify the records.
var hashKeys = func() (keys [10_000]string) {
	for i := range keys {
		keys[i] = stream.HashPartitionKey(fmt.Append(nil, i)).String()
	}
	return keys
}()

// Add appends a record to the next request.
func (p *kinesisProducer) Add(key, data []byte) {
	b := p.body
	if len(b) == 0 {
		b = fmt.Appendf(b, `{"StreamName":%q,"Records":[`, p.stream)
	}
	b = append(b, `{"Data":"`...)
	at, size := len(b), base64.StdEncoding.EncodedLen(len(data))
	b = slices.Grow(b, size)[:at+size]
	base64.StdEncoding.Encode(b[at:], data)
	b = append(append(b, `","PartitionKey":"`...), key...)
	if p.skew != nil {
		b = append(append(b, `","ExplicitHashKey":"`...), hashKeys[p.skew.Uint64()]...)
	}
	p.body = append(b, `"},`...)
	p.added++
}

// Flush sends the request, and returns an error unless all its records are stored.
func (p *kinesisProducer) Flush() error {
	single := p.added == 1
	body := bytes.TrimSuffix(p.body, []byte(","))
	if single {
		head, fields, _ := bytes.Cut(body, []byte(`"Records":[{`))
		p.target.SetRequest(&p.request, "PutRecord", append(head, fields...))
	} else {
		p.target.SetRequest(&p.request, "PutRecords", append(body, "]}"...))
	}
	p.body = p.body[:0]
	p.added = 0
	status, response, err := p.conn.Do(context.Background(), &p.request) // Do has a deadline
	if err == nil && (status != 200 || !single && !client.AllStored(response)) {
		err = fmt.Errorf("%s: HTTP %d: %.300s", p.request.Op(), status, cmp.Or(client.ErrorMessage(response), string(response)))
	}
	return err
}
