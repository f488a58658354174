package serve

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/broker"
)

// devBroker runs the broker of dev. A reset replaces that broker with an empty one. Only one goroutine
// at a time may call open, reset or close.
type devBroker struct {
	config   broker.Config
	seeds    []seed
	operator *net.TCPListener // stays open during a reset; each broker accepts from a duplicate
	buckets  string           // the directory of channels that a reset empties, or ""
	fail     func(error)      // stops dev

	current  *broker.Broker // nil while none runs
	closing  chan struct{}  // closed when current begins to stop
	watching sync.WaitGroup
	metrics  atomic.Pointer[prometheus.Registry] // of current
}

// open starts a broker, and creates the streams of --stream. The caller must call close, also after an error.
func (d *devBroker) open(ctx context.Context, erase bool) error {
	socket, err := d.operator.File()
	if err != nil {
		return err
	}
	defer socket.Close()
	cfg, metrics := d.config, prometheus.NewRegistry()
	if cfg.GRPCListener, err = net.FileListener(socket); err != nil {
		return err
	}
	cfg.Erase, cfg.Registerer = erase, metrics
	node, err := broker.Open(ctx, cfg)
	if err != nil {
		cfg.GRPCListener.Close()
		return err
	}
	d.current, d.closing = node, make(chan struct{})
	d.config.Account = node.Account() // a reset keeps the account, also without --account-id
	d.metrics.Store(metrics)
	d.watching.Go(func() {
		select {
		case err := <-node.Failed():
			d.fail(brokerFailure(err))
		case <-d.closing:
		}
	})
	for _, s := range d.seeds {
		if err := node.EnsureStream(ctx, s.name, s.shards); err != nil {
			return fmt.Errorf("can't create stream %s: %w", s.name, err)
		}
	}
	return nil
}

// close stops the broker, if one runs. ctx limits the wait for the calls of operators.
func (d *devBroker) close(ctx context.Context) error {
	node := d.current
	if node == nil {
		return nil
	}
	close(d.closing)
	d.watching.Wait()
	d.current = nil
	d.metrics.Store(nil)
	return node.Close(ctx)
}

// reset replaces the broker with an empty one, and returns the new broker. If that fails, dev stops.
func (d *devBroker) reset(ctx context.Context) (*broker.Broker, error) {
	err := within(0, d.close)
	if err == nil {
		err = d.open(ctx, true)
	}
	// If the directory is a symbolic link, its files do not belong to dev, and stay.
	if info, absent := os.Lstat(d.buckets); err == nil && absent == nil && info.IsDir() {
		err = broker.EmptyDir(d.buckets)
	}
	if err != nil {
		d.fail(fmt.Errorf("this node had to stop, because a reset has failed: %w", err))
		return nil, err
	}
	d.config.Logger.Info("a reset has emptied this node")
	return d.current, nil
}

// Describe sends no descriptions. That makes devBroker an unchecked collector, whose metrics may change when a reset replaces
// the broker.
func (d *devBroker) Describe(chan<- *prometheus.Desc) {}

// Collect collects the metrics of the current broker.
func (d *devBroker) Collect(out chan<- prometheus.Metric) {
	if metrics := d.metrics.Load(); metrics != nil {
		metrics.Collect(out)
	}
}
