package sdk

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
)

// This file has the calls for which the Kinesis API does not suffice.

// ClusterID returns the id of the cluster that the client's endpoint belongs to.
func ClusterID(ctx context.Context, client *kinesis.Client) (string, error) {
	var session struct{ ClusterID string }
	err := CallConsole(ctx, client, http.MethodGet, "session", nil, &session)
	if err == nil && session.ClusterID == "" {
		err = errors.New("the gateway does not report its cluster")
	}
	return session.ClusterID, err
}

// IsRestricted reports whether the gateway is known to limit the client's key.
func IsRestricted(ctx context.Context, client *kinesis.Client) bool {
	var session struct{ Unrestricted bool }
	return CallConsole(ctx, client, http.MethodGet, "session", nil, &session) == nil && !session.Unrestricted
}

// StreamOverview is a stream as the console's API describes it.
type StreamOverview struct {
	Name, Status                         string
	Compression, CompressionInUse        string
	ID                                   uint64
	OnDemand, Auto, Protected            bool
	OpenShards, AllShards, OfflineShards int
	RetentionHours                       uint32
	CreatedMs, MaxBytes, TrimmedBeforeMs int64
	MaxBytesWaits                        bool
	FencedMs, ConsumersStoppedMs         int64
	Tags                                 map[string]string // nil if the key may not list them
	Shards                               []struct {
		Number      uint32
		Offline     bool
		Leader      string
		InSync      []string
		Acknowledge string
	}
}

// ListOverviews returns the streams that the key may describe, without their shards.
func ListOverviews(ctx context.Context, client *kinesis.Client) ([]StreamOverview, error) {
	var answer struct{ Streams []StreamOverview }
	err := CallConsole(ctx, client, http.MethodGet, "streams?tags=1", nil, &answer)
	return answer.Streams, err
}

// Overview returns what the console's API adds to the stream's description.
func (s *Stream) Overview(ctx context.Context) (o StreamOverview, err error) {
	err = CallConsole(ctx, s.client, http.MethodGet, "streams/"+url.PathEscape(*s.StreamName), nil, &o)
	return o, err
}

// StreamSizes returns the sizes by name: of one stream, or of all if name is "".
func StreamSizes(ctx context.Context, client *kinesis.Client, name string) (map[string]lag.Size, error) {
	var answer struct{ Streams map[string]lag.Size }
	err := CallConsole(ctx, client, http.MethodGet, "stream-sizes?fresh=1&stream="+url.QueryEscape(name), nil, &answer)
	return answer.Streams, err
}

// ListConsumers returns the consumers of a stream, or of all if stream is "", without their shards. Like
// lag.Cluster.Measure, it can return an error together with some consumers. age is that of the figures.
func ListConsumers(ctx context.Context, client *kinesis.Client, stream string) (list []*lag.Consumer, age time.Duration, err error) {
	var answer struct {
		Consumers []*lag.Consumer
		Problem   string
		AgeMs     int64
	}
	if err = CallConsole(ctx, client, http.MethodGet, "consumers?fresh=1&stream="+url.QueryEscape(stream), nil, &answer); answer.Problem != "" {
		err = errors.New(answer.Problem)
	}
	return answer.Consumers, time.Duration(answer.AgeMs) * time.Millisecond, err
}

// ListMirrors returns the mirrors that the key may describe.
func ListMirrors(ctx context.Context, client *kinesis.Client) ([]*mirrorcheck.Mirror, error) {
	var list struct{ Mirrors []*mirrorcheck.Mirror }
	err := CallConsole(ctx, client, http.MethodGet, "mirrors", nil, &list)
	return list.Mirrors, err
}

// DescribeConsumers is like ListConsumers, but returns the consumers of one name with their shards.
func DescribeConsumers(ctx context.Context, client *kinesis.Client, f lag.Filter) (list []*lag.Consumer, age time.Duration, err error) {
	all, _, incomplete := ListConsumers(ctx, client, "")
	for _, n := range all {
		isOfOtherStream := f.Stream != "" && n.Stream != "" && n.Stream != f.Stream
		if n.Name != f.Name || isOfOtherStream {
			continue
		}
		if f.Stream != "" {
			n.Stream = f.Stream
		}
		if slices.ContainsFunc(list, func(other *lag.Consumer) bool { return other.Kind == n.Kind && other.Stream == n.Stream }) {
			continue
		}
		if age, err = addShards(ctx, client, n); err != nil {
			return list, age, err
		}
		list = append(list, n)
	}
	return list, age, incomplete
}

func addShards(ctx context.Context, client *kinesis.Client, n *lag.Consumer) (age time.Duration, err error) {
	query := url.Values{"name": {n.Name}, "stream": {n.Stream}, "kind": {string(n.Kind)}, "limit": {"1000"}, "fresh": {"1"}}
	for shards := []lag.Shard(nil); ; query.Del("fresh") {
		var page struct {
			Consumer lag.Consumer
			Shards   []lag.Shard
			Total    int
			AgeMs    int64
		}
		query.Set("offset", fmt.Sprint(len(shards)))
		if err := CallConsole(ctx, client, http.MethodGet, "consumers/shards?"+query.Encode(), nil, &page); err != nil {
			return 0, err
		}
		shards = append(shards, page.Shards...)
		if len(shards) >= page.Total || len(page.Shards) == 0 {
			*n = page.Consumer
			n.Shards = shards
			return time.Duration(page.AgeMs) * time.Millisecond, nil
		}
	}
}

// Client returns the client that has found the stream.
func (s *Stream) Client() *kinesis.Client { return s.client }
