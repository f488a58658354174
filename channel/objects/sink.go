// Package objects delivers the rounds of a channel to a bucket, as one object per range, and writes
// the dead letters of all channels.
package objects

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"shardstream/channel"
	"shardstream/channel/keys"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// letterSpan is how many offsets share an object of dead letters. It bounds their memory. The spans
// count from the range's start, so that all attempts put a letter into the same object (D4).
const letterSpan = 10_000

var newline = []byte{'\n'}

// Sink is a channel.Sink. All attempts of a round write the same records to the same keys (D4), so
// a repeat does no harm.
type Sink struct {
	Keys        keys.Namer // with the key version of the round
	Bucket      bucket.Store
	DeadLetters channel.DeadLetters
}

func (s Sink) Check(ctx context.Context) error {
	return checkBucket(ctx, s.Bucket, "OutputKeyTemplate", s.Keys.Object)
}

func (s Sink) Deliver(ctx context.Context, round channel.Round) (channel.Result, error) {
	var mu sync.Mutex
	var stored atomic.Bool
	sum := channel.Result{Totals: &pb.ChannelTotals{}}
	jobs, ctx := errgroup.WithContext(ctx)
	jobs.SetLimit(max(1, round.Jobs))
	for _, r := range round.Plan.Ranges {
		jobs.Go(func() error {
			t := &pb.ChannelTotals{}
			key, err := s.deliver(ctx, round, r, t)
			for try := 1; err != nil && try < channel.Tries && stored.Load() && ctx.Err() == nil; try++ {
				t.Reset()
				key, err = s.deliver(ctx, round, r, t)
			}
			if err == nil && key != "" {
				stored.Store(true)
			}
			mu.Lock()
			defer mu.Unlock()
			sum.LastObject = max(sum.LastObject, key)
			sum.Totals.Records += t.Records
			sum.Totals.BytesIn += t.BytesIn
			sum.Totals.BytesOut += t.BytesOut
			sum.Totals.DeadLetters += t.DeadLetters
			sum.Totals.Expired += t.Expired
			return err
		})
	}
	err := jobs.Wait()
	return sum, err
}

// deliver writes a range's dead letters and then its object, and counts them in t. It returns the
// object's key, or "" if the range has no valid record.
func (s Sink) deliver(ctx context.Context, round channel.Round, r *pb.ChannelRange, t *pb.ChannelTotals) (string, error) {
	key, err := s.Keys.Object(r)
	if err != nil {
		return "", err
	}
	settings := s.Keys.Channel.Settings
	letters := pendingLetters{write: s.DeadLetters, r: r}
	var o *object
	defer func() {
		if o != nil {
			o.close()
		}
	}()
	for record, err := range round.Read(ctx, r) {
		if err != nil {
			return "", err
		}
		data := record.Data
		t.BytesIn += uint64(len(data))
		if code, message := check(settings.Format, data); code != "" {
			t.DeadLetters++
			if err := letters.add(ctx, channel.DeadLetter{Offset: record.Offset, ArrivalMs: record.ArrivalMs, Code: code, Message: message}); err != nil {
				return "", err
			}
			continue
		}
		if t.Records++; o == nil {
			o = newObject(ctx, s.Bucket, key, settings.Compression, options(settings, r))
		}
		_, err = o.Write(data)
		if err == nil && settings.Format != "BYTE_ARRAY" && at(data, len(data)-1) != '\n' {
			_, err = o.Write(newline)
		}
		if err != nil {
			return "", err
		}
	}
	t.Expired = r.End - r.Start - t.Records - t.DeadLetters
	if err := letters.flush(ctx); err != nil || o == nil {
		return "", err
	}
	complete := t.Expired == 0
	err = o.commit(ctx, complete)
	t.BytesOut = o.upload.bytes
	return key, err
}

// check returns why a record does not have the format, or "" twice.
func check(format string, data []byte) (code, message string) {
	switch {
	case format == "BYTE_ARRAY" || format == "JSON" && validJSON(data):
		return "", ""
	case !utf8.Valid(data):
		return "INVALID_UTF8", "The record is not valid UTF-8."
	case format == "JSON":
		return "INVALID_JSON", "The record is not valid JSON."
	}
	return "", ""
}

func options(s *pb.ChannelSettings, r *pb.ChannelRange) bucket.Options {
	return bucket.Options{StorageClass: s.GetObjects().GetStorageClass(), KMSKey: s.KmsKeyId, Metadata: map[string]string{
		"shardstream-shard": stream.ShardName(r.Shard), "shardstream-start": strconv.FormatUint(r.Start, 10), "shardstream-end": strconv.FormatUint(r.End, 10),
	}}
}

// pendingLetters holds the dead letters of one span of a range.
type pendingLetters struct {
	write   channel.DeadLetters
	r       *pb.ChannelRange
	start   uint64 // of the span
	letters []channel.DeadLetter
}

func (p *pendingLetters) add(ctx context.Context, d channel.DeadLetter) (err error) {
	if start := d.Offset - (d.Offset-p.r.Start)%letterSpan; start != p.start {
		err = p.flush(ctx)
		p.start, p.letters = start, p.letters[:0]
	}
	p.letters = append(p.letters, d)
	return err
}

func (p *pendingLetters) flush(ctx context.Context) error {
	if len(p.letters) == 0 {
		return nil
	}
	r := p.r
	return p.write(ctx, &pb.ChannelRange{Shard: r.Shard, Start: p.start, End: min(r.End, p.start+letterSpan), FirstMs: r.FirstMs, Recoveries: r.Recoveries}, p.letters)
}
