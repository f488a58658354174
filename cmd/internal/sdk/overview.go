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
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has the calls for which the Kinesis API does not suffice.

// ServesCluster reports whether the client's endpoint belongs to the cluster that has this metadata.
// It returns an error if it can't tell.
func ServesCluster(ctx context.Context, client *kinesis.Client, m *metadata.View) (bool, error) {
	var session struct{ ClusterID string }
	err := CallConsole(ctx, client, http.MethodGet, "session", nil, &session)
	if session.ClusterID != "" {
		return session.ClusterID == m.Cluster.GetId(), nil
	} else if refusal, ok := errors.AsType[*CallError](err); IsUnreachable(err) || ok && refusal.Status == http.StatusUnauthorized {
		return false, err
	}
	// A gateway without a console is known by its streams.
	streams, err := ListStreams(ctx, client)
	if err != nil {
		return false, err
	} else if len(streams)+len(m.StreamNames()) == 0 {
		return false, errors.New("it does not report its cluster, and has no streams to compare")
	}
	for _, listed := range streams {
		s := m.StreamByName(*listed.StreamName)
		switch {
		case s == nil || listed.StreamCreationTimestamp == nil || s.CreatedMs/1000 != listed.StreamCreationTimestamp.Unix():
		case slices.ContainsFunc(s.Shards, (*pb.Shard).GetMirrored): // the source's stream has the same time
			err = errors.New("it does not report its cluster, and may be the source of the mirror " + s.Name)
		default:
			return true, nil
		}
	}
	return false, err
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

// DescribeConsumers is like ListConsumers, but returns the consumers of one name with their shards.
func DescribeConsumers(ctx context.Context, client *kinesis.Client, f lag.Filter) (list []*lag.Consumer, age time.Duration, err error) {
	all, _, incomplete := ListConsumers(ctx, client, "")
	for _, n := range all {
		if n.Name != f.Name || f.Stream != "" && n.Stream != "" && n.Stream != f.Stream {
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
		if shards = append(shards, page.Shards...); len(shards) >= page.Total || len(page.Shards) == 0 {
			*n = page.Consumer
			n.Shards = shards
			return time.Duration(page.AgeMs) * time.Millisecond, nil
		}
	}
}

// Fence fences or unfences a stream. If it changes all streams, it returns their names.
func Fence(ctx context.Context, client *kinesis.Client, fence *pb.FenceStream) ([]string, error) {
	route := "streams/" + url.PathEscape(fence.Name) + "/fence"
	if fence.All {
		route = "fence"
	}
	var response struct{ Streams []string }
	err := CallConsole(ctx, client, http.MethodPut, route, map[string]bool{"fenced": fence.Fenced, "stopConsumers": fence.StopConsumers}, &response)
	return response.Streams, err
}

// Protect turns a stream's protection from deletion on or off.
func Protect(ctx context.Context, client *kinesis.Client, name string, protected bool) error {
	return CallConsole(ctx, client, http.MethodPut, "streams/"+url.PathEscape(name)+"/protection", map[string]bool{"protected": protected}, new(struct{}))
}

// SetCompression chooses how gateways compress the stream's new records.
func (s *Stream) SetCompression(ctx context.Context, setting string) error {
	route := "streams/" + url.PathEscape(*s.StreamName) + "/compression"
	return CallConsole(ctx, s.client, http.MethodPut, route, map[string]string{"compression": setting}, new(struct{}))
}

// PreviewDeletion returns what a trim, a size limit or a shorter retention period would delete now.
func (s *Stream) PreviewDeletion(ctx context.Context, d lag.Deletion) (*lag.Preview, error) {
	p := new(lag.Preview)
	return p, CallConsole(ctx, s.client, http.MethodPost, "streams/"+url.PathEscape(*s.StreamName)+"/deletion-preview", d, p)
}

// Client returns the client that has found the stream.
func (s *Stream) Client() *kinesis.Client { return s.client }

// Trim deletes a stream's records that arrived before a time. Unless id is 0, it fails if another stream has taken the name.
func Trim(ctx context.Context, client *kinesis.Client, name string, id uint64, before time.Time) error {
	route := "streams/" + url.PathEscape(name) + "/trim"
	return CallConsole(ctx, client, http.MethodPost, route, map[string]any{"id": id, "beforeMs": before.UnixMilli()}, new(struct{}))
}

// SetMaxSize sets a stream's size limit. 0 removes it. id is as for Trim.
func SetMaxSize(ctx context.Context, client *kinesis.Client, name string, id uint64, bytes int64) error {
	route := "streams/" + url.PathEscape(name) + "/max-size"
	return CallConsole(ctx, client, http.MethodPut, route, map[string]any{"id": id, "maxBytes": bytes}, new(struct{}))
}
