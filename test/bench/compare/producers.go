//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/segmentio/asm/base64"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/test/bench/servers"
)

// A stream takes a load. All systems get their keys and records from the same code, and each
// producer only encodes them.
type stream interface {
	producer(connection int) (producer, error)
	// stored returns the bytes that the records take on the disks of all servers, without journals.
	stored(context.Context, *servers.Group) (float64, error)
}

type producer interface {
	Add(key, data []byte)
	Flush() error // sends the added records, and waits until all are acknowledged
	Close()
}

// produce puts records with UUIDs as keys, in requests of batch records.
func produce(ctx context.Context, s stream, l bench.Load, batch int, records source) (*bench.Result, error) {
	var connections []func() error
	for i := range l.Connections {
		p, err := s.producer(i)
		if err != nil {
			return nil, err
		}
		defer p.Close()
		connections = append(connections, requests(p, batch, records))
	}
	return l.Call(ctx, batch, connections)
}

// requests returns a function that sends the next request.
func requests(p producer, batch int, records source) func() error {
	var key []byte
	next := records()
	return func() error {
		for range batch {
			key = appendUUID(key[:0])
			p.Add(key, next())
		}
		return p.Flush()
	}
}

type kinesisStream struct{ *bench.Stream }

// stored asks the brokers, because the segments lack the batches that are still only in the journal.
func (kinesisStream) stored(ctx context.Context, g *servers.Group) (float64, error) {
	return appended(ctx, g)
}

func (s kinesisStream) producer(connection int) (producer, error) { return s.dial(connection), nil }

func (s kinesisStream) dial(connection int) *kinesisProducer {
	target := s.Gateways[connection%len(s.Gateways)]
	return &kinesisProducer{Conn: target.NewConn(), target: target, stream: s.Name}
}

type kinesisProducer struct {
	*client.Conn
	target  *client.Target
	stream  string
	hashKey string // if set, it chooses the shard
	body    []byte
	request client.Request
}

func (p *kinesisProducer) Add(key, data []byte) {
	b := p.body
	if len(b) == 0 {
		b = fmt.Appendf(b, `{"StreamName":%q,"Records":[`, p.stream)
	}
	b = append(b, `{"Data":"`...)
	at, size := len(b), base64.StdEncoding.EncodedLen(len(data))
	b = slices.Grow(b, size)[:at+size]
	base64.StdEncoding.Encode(b[at:], data)
	if p.hashKey != "" {
		b = append(append(b, `","ExplicitHashKey":"`...), p.hashKey...)
	}
	b = append(append(b, `","PartitionKey":"`...), key...)
	p.body = append(b, `"},`...)
}

func (p *kinesisProducer) Flush() error {
	p.target.SetRequest(&p.request, "PutRecords", append(p.body[:len(p.body)-1], "]}"...))
	p.body = p.body[:0]
	status, answer, err := p.Do(context.Background(), &p.request) // Do has a deadline
	if err == nil && (status != 200 || !client.AllStored(answer)) {
		err = fmt.Errorf("PutRecords: HTTP %d: %.300s", status, cmp.Or(client.ErrorMessage(answer), string(answer)))
	}
	return err
}

// natsStreams holds the address of each stream's leader.
type natsStreams []string

func (natsStreams) stored(_ context.Context, g *servers.Group) (float64, error) {
	return g.FileBytes("jetstream/$G/streams/*/msgs/*")
}

// producer binds a connection to one stream and its leader. That saves NATS a hop, and keeps its batches whole.
func (leaders natsStreams) producer(connection int) (producer, error) {
	i := connection % len(leaders)
	c, err := servers.DialNATS(leaders[i])
	return &natsProducer{NATSConn: c, subject: fmt.Sprint("s", i)}, err
}

type natsProducer struct {
	*servers.NATSConn
	subject string
	message []byte
	added   int
}

// Add puts the key before the data, so that NATS has neither a header to parse nor a subject to index.
func (p *natsProducer) Add(key, data []byte) {
	p.message = append(append(p.message[:0], key...), data...)
	p.Publish(p.subject, p.message)
	p.added++
}

func (p *natsProducer) Flush() error {
	added := p.added
	p.added = 0
	return p.Confirm(added)
}
