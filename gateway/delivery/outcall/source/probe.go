package source

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"shardstream/internal/parallel"
	"shardstream/stream"
)

// probeWidth is how many shards Probe reads at a time.
const probeWidth = 16

// Probe returns an error unless each open shard can be read at its end. A throttled read does not count as a failure.
func (s *Stream) Probe(ctx context.Context) error {
	shards, err := s.Shards(ctx)
	if err != nil {
		return err
	}
	shards = slices.DeleteFunc(shards, func(sh Shard) bool { return sh.End != "" })
	errs := make([]error, len(shards))
	parallel.Each(shards, probeWidth, func(i int, sh Shard) {
		if err := s.probeShard(ctx, sh.Number); !IsThrottle(err) {
			errs[i] = err
		}
	})
	return cmp.Or(errs...)
}

func (s *Stream) probeShard(ctx context.Context, shard uint32) error {
	var out struct{ ShardIterator string }
	in := map[string]any{"ShardId": stream.ShardName(shard), "ShardIteratorType": "LATEST"}
	if err := s.call(ctx, s.request("GetShardIterator", in), &out); err != nil {
		return err
	}
	// Records calls the function only before it downloads a large response, which must contain a record. That is proof enough, so
	// the function's error cancels the download.
	var hasRecord bool
	_, err := s.Records(ctx, out.ShardIterator, 1, func(context.Context, int64) error {
		hasRecord = true
		return errors.New("the probe does not need the record")
	})
	if hasRecord {
		return nil
	}
	return err
}

// IsGone reports whether the source has responded that it lacks the stream.
func IsGone(err error) bool { return refusalIn(err).code == "ResourceNotFoundException" }

// RejectsCaller reports whether a working source has turned the role away, which says nothing about the stream's other clients.
func RejectsCaller(err error) bool {
	e := refusalIn(err)
	return e.Throttled || strings.HasPrefix(e.code, "AccessDenied") || strings.Contains(e.code, "Signature") ||
		slices.Contains([]string{"UnrecognizedClientException", "InvalidClientTokenId", "ExpiredTokenException"}, e.code)
}
