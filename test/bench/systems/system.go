// Package systems starts Shardstream and its peers, and gives their clients one interface. It needs Linux.
package systems

import (
	"context"
	"sync"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/bench/servers"
	"shardstream/test/bench/workload"
	"shardstream/test/harness/zones"
)

// A System is a product with its settings.
type System interface {
	// Start starts the system with one empty stream. The caller must close the deployment.
	Start(context.Context, Setup) (Deployment, error)
	// Settings describes the settings that a comparison may tune.
	Settings() string
}

// A Setup holds what is the same for all systems of a comparison.
type Setup struct {
	Site    *servers.Site // three zones with TLS and authentication; nil for 127.0.0.1 without them
	Shards  int
	Mapping bool                       // an application of the kind workload.Mapping will read the stream; it needs a site
	Prepare func(*servers.Group) error // if set, it runs before the servers start
}

// A Deployment is a running system with one stream. Closing it also ends its clients.
type Deployment interface {
	Servers() *servers.Group
	// Producer connects a producer on a client machine, which is in the zone zones.Of(machine).
	Producer(machine int) (workload.Producer, error)
	// Consume delivers the stream to an application in a zone. Only Kafka and enhanced fan-out support FromLatest.
	Consume(context.Context, zones.Zone, *workload.Application) error
	// StoredBytes returns the size of the records on all servers, without write-ahead logs.
	StoredBytes(context.Context) (float64, error)
	Close(context.Context) error
}

// clients owns the connections and the reading goroutines of a deployment.
type clients struct {
	ctx     context.Context // ends when the clients close
	cancel  context.CancelFunc
	reading sync.WaitGroup
	closers []func()
}

func newClients(ctx context.Context) *clients {
	c := new(clients)
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

// read calls receive repeatedly in a new goroutine. An error fails the application, unless the clients are closing.
func (c *clients) read(a *workload.Application, receive func() error) {
	c.reading.Go(func() {
		var err error
		for err == nil && c.ctx.Err() == nil {
			err = receive()
		}
		if c.ctx.Err() == nil {
			a.Fail(err)
		}
	})
}

// poll is like read, but calls receive once in each workload.PollInterval. The first call waits for the delay.
func (c *clients) poll(a *workload.Application, delay time.Duration, receive func() error) {
	due := time.Now().Add(delay)
	c.read(a, func() error {
		if err := wait.For(c.ctx, time.Until(due)); err != nil {
			return err
		}
		due = time.Now().Add(workload.PollInterval)
		return receive()
	})
}

// onClose registers a function that runs after all readers have ended.
func (c *clients) onClose(f func()) { c.closers = append(c.closers, f) }

func (c *clients) close() {
	c.cancel()
	c.reading.Wait()
	for _, f := range c.closers {
		f()
	}
}

// ownServers is the part of a deployment whose servers end with it.
type ownServers struct {
	*clients
	group *servers.Group
}

func (s Setup) newGroup(program string) (*servers.Group, error) {
	g, err := servers.NewGroup(program)
	if err != nil {
		return nil, err
	}
	g.Site = s.Site
	if s.Prepare != nil {
		if err := s.Prepare(g); err != nil {
			g.Close()
			return nil, err
		}
	}
	return g, nil
}

func (s Setup) newServers(ctx context.Context, program string) (ownServers, error) {
	g, err := s.newGroup(program)
	if err != nil {
		return ownServers{}, err
	}
	return ownServers{newClients(ctx), g}, nil
}

func (o ownServers) Servers() *servers.Group { return o.group }

func (o ownServers) Close(context.Context) error {
	o.close()
	o.group.Kill()
	o.group.Close()
	return nil
}
