package lag

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	"shardstream/internal/parallel"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	callTimeout = 5 * time.Second
	// readersPerCall keeps the answer to a Progress call below 10 MiB.
	readersPerCall = 50_000
	// maxTableApplications and maxTableLeases limit what a measurement reads from one table. The lease store's own limits do not
	// suffice: each item can be an application of its own, and one item of the library lifion can have thousands of leases.
	maxTableApplications, maxTableLeases = 1000, 60_000
)

// call calls a method of a node's Data service.
func call[In, Out any](ctx context.Context, c Cluster, node string, method func(pb.DataClient, context.Context, In, ...grpc.CallOption) (Out, error), in In) (out Out, err error) {
	if node == "" {
		return out, errors.New("it has no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	data, err := c.Data(ctx, node)
	if err == nil {
		out, err = method(data, ctx, in)
	}
	if err != nil {
		err = fmt.Errorf("node %s: %s", node, ReasonOf(err))
	}
	return out, err
}

// ReasonOf explains a failed call of a broker without gRPC's own wording.
func ReasonOf(err error) string {
	s := status.Convert(err)
	switch text := s.Message(); {
	case rpc.ExplicitKind(err) != 0 && text != "":
		return text
	case strings.Contains(text, "connection refused"):
		return "nothing listens on its port"
	case s.Code() == codes.DeadlineExceeded, s.Code() == codes.Unavailable && !strings.Contains(strings.ToLower(text), "tls"):
		return "it may be paused, overloaded or cut off"
	default:
		return cmp.Or(text, s.Code().String())
	}
}

const codeNoTable = "ResourceNotFoundException"

var (
	errNoTable = errors.New("the table was deleted")
	errTooMany = errors.New("the cluster has too many consumers to measure at once: select one by name")
	errChanged = errors.New("a lease has changed since the plan: stop all workers")
	errCopied  = errors.New("the lease table is a mirror's copy, and is read-only until an operator runs 'shardstream mirror release' or 'mirror promote'")
)

func (c Cluster) lease(ctx context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	r, err := c.OwnStore()(ctx, request)
	switch {
	case err != nil:
		return nil, fmt.Errorf("lease store: %w", err)
	case r.Failure.GetCode() == codeNoTable:
		return nil, errNoTable
	case r.Failure.GetCopied() != nil:
		return nil, errCopied
	case slices.ContainsFunc(r.Failure.GetReasons(), func(f *pb.LeaseFailure) bool { return strings.HasPrefix(f.GetCode(), "ConditionalCheckFailed") }):
		return nil, errChanged
	case r.Failure != nil:
		return nil, fmt.Errorf("lease store: %s", r.Failure.Message)
	}
	return r, nil
}

// tablesAtOnce lets the scans of several tables share the store's commits.
const tablesAtOnce = 4

// listTables returns the lease tables of clients, or only the one with a name.
func (c Cluster) listTables(ctx context.Context, only string) ([]*pb.Table, error) {
	if c.Meta.StreamByName(metadata.LeaseLedger) == nil {
		return nil, nil
	}
	r, err := c.lease(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_ListTables{ListTables: true}})
	return slices.DeleteFunc(slices.Clone(r.GetTables()), func(t *pb.Table) bool {
		return strings.HasPrefix(t.Name, leasestore.OwnPrefix) || (only != "" && only != t.Name)
	}), err
}

// applications returns the selected applications of known libraries. After an error, some may be missing.
func (c Cluster) applications(ctx context.Context, f Filter) ([]*application, error) {
	if c.Only != "" && !c.Only.IsApplication() {
		return nil, nil
	}
	only, _, _ := strings.Cut(f.Name, "/")
	tables, err := c.listTables(ctx, only)
	if err != nil {
		return nil, err
	}
	return c.readTables(ctx, slices.DeleteFunc(tables, func(t *pb.Table) bool { return layoutOf(t) == nil }), f)
}

func (c Cluster) readTables(ctx context.Context, tables []*pb.Table, f Filter) ([]*application, error) {
	var apps []*application
	leases := 0
	for some := range slices.Chunk(tables, tablesAtOnce) {
		if len(apps) > maxExported || leases > maxRows {
			return apps, errTooMany
		}
		var found [tablesAtOnce][]*application
		var errs [tablesAtOnce]error
		parallel.Each(some, tablesAtOnce, func(i int, t *pb.Table) {
			found[i], errs[i] = c.readTable(ctx, t, f)
			if errs[i] == errNoTable {
				errs[i] = nil
			}
		})
		for _, a := range slices.Concat(found[:]...) {
			apps, leases = append(apps, a), leases+len(a.leases)
		}
		if err := cmp.Or(errs[:]...); err != nil {
			return apps, err
		}
	}
	return apps, nil
}

// readTable returns the selected applications of a table, each with its stream if that can be found. It scans whole items,
// because the store would decode each item for a projection. If the table exceeds maxTableApplications or maxTableLeases, the
// result is a single application that has a problem and no leases.
func (c Cluster) readTable(ctx context.Context, t *pb.Table, f Filter) (apps []*application, err error) {
	described, err := c.lease(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_DescribeTable{DescribeTable: t.Name}})
	if err != nil {
		return nil, err
	}
	streamName := described.Tables[0].Tags[StreamTag]
	if f.Name != "" {
		streamName = cmp.Or(streamName, f.Stream)
	}
	layout, bySource, total := cmp.Or(layoutOf(t), otherLayout), make(map[source]*application), 0
	for page := (*pb.LeaseResponse)(nil); page == nil || page.LastKey != nil; {
		page, err = c.lease(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_Search{Search: &pb.SearchItems{Table: t.Name, After: page.GetLastKey()}}})
		if err != nil {
			return nil, err
		}
		for i, encoded := range page.Items {
			item := new(pb.Item)
			if err := proto.Unmarshal(encoded, item); err != nil {
				return nil, err
			}
			from, leases := layout.parse(t.Name, item)
			if !f.matches(from.name, cmp.Or(from.streamName, f.Stream)) {
				continue
			}
			for _, l := range leases {
				a := bySource[from]
				if a == nil {
					a = &application{source: from, layout: layout, table: described.Tables[0]}
					bySource[from], apps = a, append(apps, a)
				}
				if layout == otherLayout && len(a.leases) == samplesPerCandidate { // it may have an item for each record
					break
				}
				total++
				l.writtenMs, l.readMs = page.WrittenMs[i], page.NowMs
				a.leases = append(a.leases, l)
			}
			if total > maxTableLeases || len(apps) > maxTableApplications {
				problem := fmt.Sprintf("its table has more than %d consumers or %d leases: select one by name and stream", maxTableApplications, maxTableLeases)
				return []*application{{source: source{name: t.Name}, layout: layout, problem: problem}}, nil
			}
		}
	}
	return slices.DeleteFunc(apps, func(a *application) bool {
		slices.SortFunc(a.leases, func(x, y shardLease) int { return cmp.Compare(x.shard, y.shard) })
		name := cmp.Or(a.streamName, streamName)
		a.findStream(c.Meta, name)
		c.narrowCandidates(ctx, a)
		if a.stream != nil {
			name = a.stream.Name
		}
		return !f.matches(a.name, name)
	}), nil
}

// probe is a question to a shard's leader, and its answer.
type probe struct {
	shard  *pb.Shard
	query  pb.ProgressQuery
	answer *pb.ShardProgress
	nowMs  int64 // 0 if no leader has answered
}

type probes map[*pb.Shard]*probe

func (p probes) of(s *pb.Shard) *probe {
	if p[s] == nil {
		p[s] = &probe{shard: s, query: pb.ProgressQuery{Shard: &pb.ShardRef{StreamId: s.StreamId, Shard: s.Number}}}
	}
	return p[s]
}

// lag returns the lag of a reader whose next record did not arrive before afterMs.
func (p *probe) lag(r *pb.ReaderProgress, afterMs int64) *Lag {
	records := metadata.RecordsIn(p.shard, max(r.Offset, p.answer.Start), p.answer.HighWatermark)
	if records == 0 {
		return &Lag{}
	}
	return &Lag{records, float64(max(0, p.nowMs-max(r.ArrivalMs, afterMs))) / 1000, r.Estimated}
}

// missed returns the number of removed records from a reader's offset on.
func (p *probe) missed(r *pb.ReaderProgress) uint64 {
	return metadata.RecordsIn(p.shard, r.Offset, p.answer.Start)
}

// ask sets the answer of each probe. A silent node affects only its own shards. The answer for a
// shard that was closed without a record has no readers.
func (c Cluster) ask(ctx context.Context, all probes, consumer string) {
	byNode := make(map[string][]*probe)
	for shard, p := range all {
		if metadata.IsClosedEmpty(shard) {
			p.answer = &pb.ShardProgress{}
			continue
		}
		node := metadata.LeaderNode(shard)
		byNode[node] = append(byNode[node], p)
	}
	var asking sync.WaitGroup
	for node, left := range byNode {
		asking.Go(func() {
			for len(left) > 0 {
				request := &pb.ProgressRequest{Consumer: consumer}
				for i, readers := 0, 0; i < len(left) && readers < readersPerCall; i++ {
					q := &left[i].query
					request.Shards = append(request.Shards, q)
					readers += 1 + len(q.Offsets) + len(c.Meta.Stream(q.Shard.StreamId).Consumers)
				}
				response, err := call(ctx, c, node, pb.DataClient.Progress, request)
				if err != nil {
					for _, p := range left {
						p.answer = &pb.ShardProgress{Problem: err.Error()}
					}
					return
				}
				for i, answer := range response.Shards {
					left[i].answer, left[i].nowMs = answer, response.NowMs
				}
				left = left[len(request.Shards):]
			}
		})
	}
	asking.Wait()
}

// Ask sends the leader of each shard the query that fill has completed, and returns the responses.
func (c Cluster) Ask(ctx context.Context, shards []*pb.Shard, fill func(*pb.Shard, *pb.ProgressQuery)) map[*pb.Shard]*pb.ShardProgress {
	all := make(probes)
	for _, shard := range shards {
		fill(shard, &all.of(shard).query)
	}
	c.ask(ctx, all, "")
	responses := make(map[*pb.Shard]*pb.ShardProgress, len(all))
	for shard, p := range all {
		responses[shard] = p.answer
	}
	return responses
}
