package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// patience is how long a backup waits for a raft leader, or for the leader of a shard.
	patience = time.Minute
	// shortPatience replaces patience for shards after the first that was unreadable. Otherwise a run
	// with many offline shards would take hours.
	shortPatience = 5 * time.Second
	retryPause    = 250 * time.Millisecond
	// clockSlack is how far this machine's clock may be wrong. It names the backups, and decides which are old.
	clockSlack = 2 * time.Minute
	readBytes  = 1 << 20
)

// Source is the cluster that a backup reads.
type Source interface {
	// Metadata returns metadata that has every change from before the call.
	Metadata(context.Context) (*metadata.View, error)
	// Locate and Read call a shard's leader. They return ErrGone if the shard has expired, or its
	// stream was deleted. An error matches ErrUnreadable if it concerns only this shard. Read returns at least one batch
	// if there is any, even if it exceeds bytes.
	Locate(context.Context, stream.ShardID, pb.Position) (uint64, error)
	Read(ctx context.Context, id stream.ShardID, from uint64, bytes int, options ...grpc.CallOption) (shardread.Response, error)
	// Note stores a note in the metadata.
	Note(context.Context, *pb.NoteBackup) error
}

var (
	ErrGone       = errors.New("the shard no longer exists")
	ErrUnreadable = errors.New("it is unreadable")
	errOffline    = errors.New("it is offline")
)

// Cluster is the Source for running brokers. It follows failovers.
type Cluster struct {
	TLS     *mtls.Identity
	Brokers []string // gRPC addresses

	impatient atomic.Bool // a shard was unreadable

	mu    sync.Mutex
	view  *health.View
	conns map[rpc.Target]*grpc.ClientConn
}

func (c *Cluster) Close() {
	for _, conn := range c.conns {
		_ = conn.Close()
	}
}

func (c *Cluster) Metadata(ctx context.Context) (*metadata.View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for began := time.Now(); ; {
		err := c.refreshLocked(ctx)
		if err == nil {
			return c.view.Meta, nil
		}
		if c.view == nil || time.Since(began) > patience || wait.For(ctx, retryPause) != nil {
			return nil, err
		}
	}
}

// refreshLocked reads the metadata from the first broker that has all committed changes.
func (c *Cluster) refreshLocked(ctx context.Context) error {
	var errs []error
	for _, address := range c.Brokers {
		dns.System.Await(ctx, address)
		call, cancel := context.WithTimeout(ctx, admin.MaxSilence)
		conn, err := c.connLocked(rpc.AnyNode, address)
		var index *pb.ReadIndexResponse
		if err == nil {
			index, err = pb.NewClusterClient(conn).ReadIndex(call, &pb.ReadIndexRequest{})
		}
		if err != nil {
			err = admin.BrokerError(address, err)
		}
		var v *health.View
		for err == nil && (v == nil || v.Meta.Index < index.Index) {
			v, err = health.FetchView(call, c.TLS, []string{address})
		}
		cancel()
		if err == nil && c.view != nil && v.Meta.Cluster.GetId() != c.view.Meta.Cluster.GetId() {
			err = fmt.Errorf("broker %s belongs to another cluster now", address)
		}
		if err == nil && v.ClockAhead.Abs() > clockSlack {
			err = fmt.Errorf("this machine's clock differs from the cluster time by %v: synchronise the clocks", v.ClockAhead.Round(time.Second))
		}
		if err == nil {
			c.view = v
			return nil
		}
		errs = append(errs, err)
	}
	return admin.OneLine(errs...)
}

func (c *Cluster) connLocked(node, address string) (conn *grpc.ClientConn, err error) {
	to := rpc.Target{Node: node, Address: address}
	conn = c.conns[to]
	if conn != nil {
		return conn, nil
	}
	if conn, err = admin.DialForRecords(c.TLS, to, admin.MaxSilence); err == nil {
		if c.conns == nil {
			c.conns = make(map[rpc.Target]*grpc.ClientConn)
		}
		c.conns[to] = conn
	}
	return conn, err
}

// leader returns a shard's leader and the view that names it. If failed is the current view, leader
// first reads the metadata again.
func (c *Cluster) leader(ctx context.Context, id stream.ShardID, failed *health.View) (pb.DataClient, *health.View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view == failed {
		if err := c.refreshLocked(ctx); err != nil {
			return nil, c.view, err
		}
	}
	shard := shardOf(c.view.Meta, id)
	if shard == nil {
		return nil, c.view, ErrGone
	}
	if metadata.IsOffline(shard) {
		return nil, c.view, errOffline
	}
	node := metadata.LeaderNode(shard)
	conn, err := c.connLocked(node, c.view.Address(c.view.Meta.Broker(node)))
	return pb.NewDataClient(conn), c.view, err
}

// shardOf returns a shard that can have records, or nil.
func shardOf(m *metadata.View, id stream.ShardID) *pb.Shard {
	if s := m.Stream(uint64(id.Stream)); s != nil && s.Status != pb.StreamStatus_STREAM_STATUS_DELETING {
		if shard := s.Shard(id.Number); metadata.IsFormed(shard) && metadata.IsListed(shard) {
			return shard
		}
	}
	return nil
}

// atLeader runs a call at a shard's leader, and retries it with fresh metadata. It returns ErrUnreadable after patience. Once one
// shard has been unreadable, it waits only for shortPatience, and not at all for an offline shard. A running download from the
// archive restarts the wait.
func (c *Cluster) atLeader(ctx context.Context, id stream.ShardID, call func(context.Context, pb.DataClient) error) error {
	var v *health.View
	for began := time.Now(); ; {
		data, now, err := c.leader(ctx, id, v)
		v = now
		if err == nil {
			err = call(ctx, data)
			if admin.Denied(err) {
				return fmt.Errorf("%w; create a certificate with 'shardstream certs issue backup NAME'", admin.BrokerError(v.AskedAt, err))
			}
			if refusal, ok := err.(*stream.Error); ok {
				err = refusal.Err // the leader's text names the kind already
			}
		}
		switch {
		case err == nil, errors.Is(err, ErrGone):
			return err
		case stream.ReasonOf(err) == stream.ArchiveLoading:
			began = time.Now()
		case time.Since(began) > patience, c.impatient.Load() && (errors.Is(err, errOffline) || time.Since(began) > shortPatience):
			c.impatient.Store(true)
			return fmt.Errorf("%w: %w", ErrUnreadable, err)
		}
		if err := wait.For(ctx, retryPause); err != nil {
			return err
		}
	}
}

func title(m *metadata.View, id stream.ShardID) string {
	if s := m.Stream(uint64(id.Stream)); s != nil {
		return s.Name + "/" + stream.ShardName(id.Number)
	}
	return id.String()
}

func refOf(id stream.ShardID) *pb.ShardRef {
	return &pb.ShardRef{StreamId: uint64(id.Stream), Shard: id.Number}
}

func (c *Cluster) Locate(ctx context.Context, id stream.ShardID, p pb.Position) (uint64, error) {
	var r *pb.LocateResponse
	err := c.atLeader(ctx, id, func(ctx context.Context, data pb.DataClient) (err error) {
		r, err = data.Locate(ctx, &pb.LocateRequest{Shard: refOf(id), Position: p})
		if r.GetError() != pb.ErrorKind_ERROR_KIND_NONE {
			return stream.WithReason(errors.New(r.Detail), stream.Reason(r.Reason))
		}
		return err
	})
	return r.GetOffset(), err
}

func (c *Cluster) Read(ctx context.Context, id stream.ShardID, from uint64, bytes int, options ...grpc.CallOption) (r shardread.Response, err error) {
	err = c.atLeader(ctx, id, func(ctx context.Context, data pb.DataClient) (err error) {
		r, err = shardread.Read(ctx, data, shardread.Request{Shard: id, From: from, Records: bytes, Bytes: bytes}, options...)
		if r.IsEarly() {
			err = shardread.ErrSettling
		}
		return err
	})
	return r, err
}
