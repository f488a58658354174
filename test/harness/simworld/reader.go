package simworld

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/internal/membudget"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Linearizable returns the world's metadata, unless the call meets a fault.
func (p *Process[R]) Linearizable(ctx context.Context) (m *metadata.View, _ error) {
	err := p.Call(ctx, func() error {
		p.Seen = p.w.View
		m = p.Seen
		return nil
	})
	return m, err
}

// Reader returns the real reader for an unencrypted stream, with a simulated broker.
func (p *Process[R]) Reader(broker pb.DataClient, account reader.Account) reader.Reader {
	client := &leaders.Client{
		Metacache:   p,
		Data:        func(_, _ string) (pb.DataClient, error) { return broker, nil },
		OfflineWait: 3 * time.Second,
		Retries:     prometheus.NewCounterVec(prometheus.CounterOpts{Name: "retries"}, []string{"kind"}),
		Inflight:    new(leaders.Inflight),
	}
	service := &reader.Service{
		Leaders: client, LargeBatches: membudget.New(64 << 20), Timeout: 10 * time.Second,
		NowMs: func() int64 { return time.Now().UnixMilli() },
	}
	return reader.Reader{Service: service, Account: account}
}

// OpenAccount is a reader.Account that permits everything, and has no quota.
type OpenAccount struct{}

func (OpenAccount) MeetFaults(context.Context, leaders.Target) error { return nil }
func (OpenAccount) Permit(leaders.Target) error                      { return nil }
func (OpenAccount) ReadLimit(bytes int) int                          { return bytes }
func (OpenAccount) Charge(bytes int) (int, time.Duration, error)     { return bytes, 0, nil }
func (OpenAccount) Count(int)                                        {}

// DeniedAccount is like OpenAccount, but a policy denies its reads until Lifted is set.
type DeniedAccount struct {
	OpenAccount
	Lifted atomic.Bool
}

func (a *DeniedAccount) Permit(leaders.Target) error {
	if a.Lifted.Load() {
		return nil
	}
	return &reader.Failure{Why: stream.DeniedByPolicy, Err: errors.New("statement 1 covers the role")}
}
