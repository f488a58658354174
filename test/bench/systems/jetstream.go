package systems

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"shardstream/internal/text"
	"shardstream/test/bench/servers"
	"shardstream/test/bench/workload"
	"shardstream/test/harness/zones"
)

const (
	natsStreamConfig = `{"name":%q,"storage":"file","num_replicas":3}`
	// natsConsumerConfig is JetStream's cheapest consumer: it needs no acknowledgements, and stores nothing.
	// Without a deliver_subject, it is a pull consumer.
	natsConsumerConfig = `{"stream_name":%q,"config":{"name":%q,"deliver_subject":%q,` +
		`"ack_policy":"none","num_replicas":1,"mem_storage":true,"inactive_threshold":3600000000000}}`
)

// JetStream is three NATS servers that sync each write. It syncs each stream separately, so it has few streams
// instead of one for each shard. Clients connect directly to the stream leaders, which saves a hop.
type JetStream struct {
	Program string
	Streams int
}

// Settings implements System.
func (j JetStream) Settings() string { return text.Plural(j.Streams, "stream") }

// Start implements System.
func (j JetStream) Start(ctx context.Context, s Setup) (Deployment, error) {
	own, err := s.newServers(ctx, j.Program)
	if err != nil {
		return nil, err
	}
	d := &natsDeployment{ownServers: own}
	conn, err := d.group.StartNATS(ctx, j.Program)
	for i := 0; i < j.Streams && err == nil; i++ {
		stream := natsStream{name: fmt.Sprint("s", i)}
		stream.leader, err = conn.Create(ctx, "STREAM.CREATE."+stream.name, fmt.Sprintf(natsStreamConfig, stream.name))
		d.streams = append(d.streams, stream)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close(ctx))
	}
	return d, nil
}

type natsDeployment struct {
	ownServers
	streams []natsStream
}

type natsStream struct{ name, leader string }

func (d *natsDeployment) dial(zone zones.Zone, s natsStream) (*servers.NATSConn, error) {
	conn, err := d.group.Site.DialNATS(zone, s.leader)
	if err == nil {
		context.AfterFunc(d.ctx, conn.Close)
	}
	return conn, err
}

func (d *natsDeployment) Producer(machine int) (workload.Producer, error) {
	p := &natsProducer{streams: d.streams}
	for _, s := range d.streams {
		conn, err := d.dial(zones.Of(machine), s)
		if err != nil {
			return nil, err
		}
		p.conns = append(p.conns, conn)
	}
	return p, nil
}

// A natsProducer sends each call whole to a random stream. That needs fewer syncs than partitioning by key.
type natsProducer struct {
	streams []natsStream
	conns   []*servers.NATSConn
	current int
	added   int
	message []byte
}

// Add puts the key before the data, so that NATS has neither a header to parse nor a subject to index.
func (p *natsProducer) Add(key, data []byte) {
	p.message = append(append(p.message[:0], key...), data...)
	p.conns[p.current].Publish(p.streams[p.current].name, p.message)
	p.added++
}

func (p *natsProducer) Flush() error {
	err := p.conns[p.current].Confirm(p.added)
	p.added = 0
	p.current = rand.IntN(len(p.streams))
	return err
}

// Consume polls with pull consumers. Other applications, including a mapping, use push consumers.
func (d *natsDeployment) Consume(ctx context.Context, zone zones.Zone, a *workload.Application) error {
	for number, s := range d.streams {
		conn, err := d.dial(zone, s)
		if err != nil {
			return err
		}
		consumer, err := s.createConsumer(ctx, conn, a.Kind != workload.Polling)
		if err != nil {
			return err
		}
		receive := func() error {
			if _, err := conn.Next(); err != nil {
				return err
			}
			message := bytes.TrimSuffix(conn.Body, []byte("\r\n"))
			a.Deliver(number, message[:workload.KeySize], message[workload.KeySize:])
			return nil
		}
		if a.Kind != workload.Polling {
			d.read(a, receive)
			continue
		}
		d.poll(a, 0, func() (err error) {
			conn.Publish("$JS.API.CONSUMER.MSG.NEXT."+s.name+"."+consumer, []byte(`{"batch":1000000,"no_wait":true}`))
			for err == nil {
				err = receive()
			}
			if errors.Is(err, servers.ErrPullExpired) {
				return nil
			}
			return err
		})
	}
	return nil
}

// createConsumer creates consumers until JetStream places one on the stream leader, which learns of commits first.
func (s natsStream) createConsumer(ctx context.Context, conn *servers.NATSConn, push bool) (name string, err error) {
	for range 100 {
		name = fmt.Sprintf("c%x", rand.Uint64())
		subject := ""
		if push {
			subject = name
			conn.Subscribe(subject)
		}
		host, err := conn.Create(ctx, "CONSUMER.CREATE."+s.name+"."+name, fmt.Sprintf(natsConsumerConfig, s.name, name, subject))
		if err != nil || host == s.leader {
			return name, err
		}
		conn.Publish("$JS.API.CONSUMER.DELETE."+s.name+"."+name, nil)
		if err := conn.Confirm(1); err != nil {
			return "", err
		}
	}
	return "", fmt.Errorf("JetStream placed no consumer on the leader of stream %s", s.name)
}

func (d *natsDeployment) StoredBytes(context.Context) (float64, error) {
	return d.group.FileBytes("jetstream/$G/streams/*/msgs/*")
}
