package bench

import (
	"bytes"
	"context"
	"encoding/base64"
	"sync/atomic"
	"time"

	"shardstream/internal/bench/client"
	"shardstream/internal/wait"
)

type Drain struct {
	Connections int // each reads a share of the shards
	Duration    time.Duration
	Limit       int  // maximum number of records in one GetRecords
	Records     int  // number of records to put first if Open created the stream
	Size        int  // bytes of data in each of those records
	Repeat      bool // at the end of the stream, start again until Duration is over
}

// Get measures GetRecords. It reads from the stream's beginning to its end, for at most d.Duration.
func (s *Stream) Get(ctx context.Context, d Drain) (*Result, error) {
	if s.created && d.Records > 0 {
		p := s.newPuts(Load{Connections: 4, Duration: time.Hour, Size: d.Size, Keys: 1000}, 500)
		p.most = int64(d.Records)
		p.run(ctx, "filling")
		if filled, _ := p.result(ctx, "filling"); filled.Err() != nil {
			return nil, filled.Err()
		}
	}
	r := &drain{Drain: d, stream: s, requests: newTally()}
	ctx, cancel := context.WithTimeout(ctx, d.Duration)
	defer cancel()
	began := time.Now()
	err := s.readShards(d.Connections, func(conn *client.Conn, shards []string) error {
		for i := 0; ctx.Err() == nil && (i < len(shards) || d.Repeat); i++ {
			if err := r.read(ctx, conn, shards[i%len(shards)]); err != nil && ctx.Err() == nil { // a cancelled read is no failure
				return err
			}
		}
		return nil
	})
	result := s.result("get", min(d.Connections, len(s.shards)), time.Since(began))
	result.Records, result.Bytes = r.records.Load(), r.bytes.Load()
	result.Size = int(result.Bytes / max(1, result.Records))
	result.finish(r.requests)
	return result, err
}

// drain is a running Drain.
type drain struct {
	Drain
	stream         *Stream
	requests       *tally
	records, bytes atomic.Int64
}

// read reads a shard from its beginning to its end.
func (d *drain) read(ctx context.Context, conn *client.Conn, shard string) error {
	cursor, err := d.stream.cursor(ctx, conn, shard, "TRIM_HORIZON", d.Limit)
	if err != nil {
		return err
	}
	for caughtUp := false; !caughtUp && ctx.Err() == nil; {
		var records, bytes int64
		start := time.Now()
		caughtUp, err = cursor.next(ctx, func(g client.Got) { records, bytes = records+1, bytes+int64(decodedSize(g.Data)) })
		switch code := ErrorCode(err); {
		case code == "ProvisionedThroughputExceededException":
			d.requests.fail(code, "")
			_ = wait.For(ctx, 200*time.Millisecond)
		case err != nil:
			return err
		default:
			d.requests.record(time.Since(start))
			d.records.Add(records)
			d.bytes.Add(bytes)
		}
	}
	return nil
}

// decodedSize returns the size of the data that a base64 text encodes.
func decodedSize(b []byte) int {
	return base64.RawStdEncoding.DecodedLen(len(bytes.TrimRight(b, "=")))
}
