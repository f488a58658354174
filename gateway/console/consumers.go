package console

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"shardstream/admin/lag"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
	"shardstream/metadata"
)

// shownConsumer is a consumer as one caller may see it.
type shownConsumer struct {
	lag.Consumer
	QueueARN string `json:"queueArn,omitempty"`
}

func (s *Console) listConsumers(c *operation.Call, r Request) (any, *kinesis.Error) {
	if _, failure := c.Cached(); failure != nil {
		return nil, failure
	}
	all, err := s.survey.Consumers(c.Context())
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	list, only := []shownConsumer{}, r.Query.Get("stream")
	if only != "" && c.Mirror.Load().ByName[only] == nil && c.May(kinesis.ListShards, only) {
		return nil, refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "Stream %s does not exist.", only)
	}
	for _, n := range all.List {
		if (only == "" || only == n.Stream) && maySeeConsumer(c, n) {
			list = append(list, showConsumer(c, n))
		}
	}
	return map[string]any{"consumers": list, "problem": showProblem(c, all.Problem), "ageMs": time.Since(all.At).Milliseconds()}, nil
}

func (s *Console) listConsumerShards(c *operation.Call, r Request) (any, *kinesis.Error) {
	name, stream, kind := r.Query.Get("name"), r.Query.Get("stream"), lag.Kind(r.Query.Get("kind"))
	if name == "" || name[0] == '/' { // such a filter would scan all tables
		return nil, kinesis.InvalidArgument("Pass the name, stream and kind of a consumer.")
	}
	missing := refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "This consumer does not exist, or your key may not see it.")
	if !maySeeConsumer(c, &lag.Consumer{Name: name, Stream: stream, Kind: kind}) {
		return nil, missing
	}
	found, err := s.survey.Details(c.Context(), name, stream, kind)
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	n := found.Find(name, stream, kind)
	if n == nil && found.Problem != "" {
		return nil, refuse(http.StatusServiceUnavailable, kinesis.CodeServiceUnavailable, "Cannot measure this consumer: %s.", showProblem(c, found.Problem))
	} else if n == nil {
		return nil, missing
	}
	shards := n.Shards
	if r.Query.Get("order") == "lag" {
		shards = slices.Clone(shards)
		slices.SortFunc(shards, func(a, b lag.Shard) int {
			return cmp.Or(cmp.Compare(recordsBehind(b), recordsBehind(a)), cmp.Compare(a.Number, b.Number))
		})
	}
	return map[string]any{
		"consumer": showConsumer(c, n), "total": len(shards), "shards": pageOf(shards, r),
		"atMs": found.At.UnixMilli(), "ageMs": time.Since(found.At).Milliseconds(),
	}, nil
}

// recordsBehind treats an unknown lag as the largest.
func recordsBehind(s lag.Shard) uint64 {
	if s.Lag == nil {
		return math.MaxUint64
	}
	return s.Lag.Records
}

func maySeeConsumer(c *operation.Call, n *lag.Consumer) bool {
	switch n.Kind {
	case lag.FanOut:
		return n.Stream != "" && c.May(kinesis.ListStreamConsumers, n.Stream)
	case lag.Queue:
		arn := queueARNOf(c, n)
		return arn != "" && c.MayARN(kinesis.DescribeQueue, arn)
	}
	table, _, _ := strings.Cut(n.Name, "/")
	return c.MayReadLeases(table) && (n.Stream == "" || c.May(kinesis.ListShards, n.Stream))
}

func showConsumer(c *operation.Call, n *lag.Consumer) shownConsumer {
	shown := shownConsumer{*n, queueARNOf(c, n)}
	shown.Shards, shown.Problem = nil, showProblem(c, n.Problem)
	return shown
}

// showProblem hides from restricted keys the problems that can name nodes or the streams of others.
func showProblem(c *operation.Call, problem string) string {
	if problem == "" || problem == lag.NoPosition || c.IsUnrestricted() {
		return problem
	}
	return "an operator can see the reason with 'shardstream consumers list'"
}

// queueARNOf returns "" unless the consumer is an existing queue.
func queueARNOf(c *operation.Call, n *lag.Consumer) string {
	m := c.Mirror.Load()
	source := m.ByName[n.Stream]
	if n.Kind != lag.Queue || source == nil {
		return ""
	}
	for _, id := range source.Ledgers {
		if ledger := m.ByID[id]; ledger != nil && ledger.Queue.GetName() == n.Name {
			return operation.QueueAddress{ID: metadata.QueueID(ledger.Stream), Account: m.Cluster.GetAccountId()}.ARN(c.Region())
		}
	}
	return ""
}
