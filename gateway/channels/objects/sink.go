// Package objects delivers the rounds of a channel to a bucket, as one object per range, and writes
// the dead letters of all channels.
package objects

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"strconv"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"shardstream/gateway/channels/delivery"
	"shardstream/gateway/channels/keys"
	"shardstream/internal/bucket"
	"shardstream/internal/jsonscan"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// letterSpan is how many offsets share an object of dead letters. It bounds their memory. The spans
// count from the range's start, so that all attempts put a letter into the same object (D4).
const letterSpan = 10_000

// Sink is a delivery.Sink. All attempts of a round try the same keys (D4), and keep an object that has
// the records already, so a repeat does no harm.
type Sink struct {
	Keys        keys.Namer // with the key version of the round
	Bucket      Bucket
	DeadLetters delivery.DeadLetters
}

func (s Sink) Deliver(ctx context.Context, round delivery.Round) (result delivery.Result, err error) {
	markers, err := s.inspect(ctx, round)
	if err == nil {
		result, err = s.deliverRanges(ctx, round)
	}
	if err == nil {
		result.Marker = markers.add(ctx)
	}
	return result, err
}

func (s Sink) deliverRanges(ctx context.Context, round delivery.Round) (delivery.Result, error) {
	var mu sync.Mutex
	var stored atomic.Bool
	sum := delivery.Result{Totals: &pb.ChannelTotals{}}
	jobs, ctx := errgroup.WithContext(ctx)
	jobs.SetLimit(max(1, round.Jobs))
	for _, r := range round.Plan.Ranges {
		jobs.Go(func() error {
			d := &rangeWriter{Sink: s, round: round, r: r}
			key, err := d.run(ctx)
			for try := 1; err != nil && try < delivery.Tries && stored.Load() && ctx.Err() == nil; try++ {
				key, err = d.run(ctx)
			}
			if err == nil && key != "" {
				stored.Store(true)
			}
			mu.Lock()
			defer mu.Unlock()
			t := &d.totals
			sum.LastObject = max(sum.LastObject, key)
			sum.Reason = cmp.Or(d.reason, sum.Reason)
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

// rangeWriter stores one range.
type rangeWriter struct {
	Sink
	round  delivery.Round
	r      *pb.ChannelRange
	totals pb.ChannelTotals // of the last pass over the range
	reason string           // of the last dead letter
}

// run writes the range's dead letters and then its object. It returns the object's key, or "" if the
// range has no valid record.
func (d *rangeWriter) run(ctx context.Context) (string, error) {
	key, err := place(d.Keys, keys.Namer.Object, d.r,
		func(key string) error { return d.write(ctx, key) },
		func(key string) (bool, error) { return d.isIn(ctx, key) })
	if d.totals.Records == 0 {
		key = ""
	}
	return key, err
}

func (d *rangeWriter) lines() bool { return d.Keys.Channel.Settings.Format != "BYTE_ARRAY" }

// pass reads the range and counts it. It writes the dead letters, and gives the other records to add.
func (d *rangeWriter) pass(ctx context.Context, add func([]byte) error) error {
	t, letters := &d.totals, pendingLetters{write: d.DeadLetters, r: d.r}
	t.Reset()
	for record, err := range d.round.Read(ctx, d.r) {
		if err != nil {
			return err
		}
		t.BytesIn += uint64(len(record.Data))
		if code, message := check(d.Keys.Channel.Settings.Format, record.Data); code != "" {
			t.DeadLetters++
			d.reason = message
			err = letters.add(ctx, delivery.DeadLetter{Offset: record.Offset, Origin: record.Origin, Code: code, Message: message})
		} else {
			t.Records++
			err = add(record.Data)
		}
		if err != nil {
			return err
		}
	}
	t.Expired = d.r.End - d.r.Start - t.Records - t.DeadLetters
	return letters.flush(ctx)
}

// encode makes a pass whose object goes to out.
func (d *rangeWriter) encode(ctx context.Context, out io.Writer) error {
	e := newEncoder(out, d.Keys.Channel.Settings.Compression, d.lines())
	defer e.release()
	err := d.pass(ctx, e.add)
	if err == nil && d.totals.Records > 0 {
		err = e.finish()
	}
	d.totals.BytesOut = e.out.bytes
	return err
}

func (d *rangeWriter) write(ctx context.Context, key string) error {
	upload := d.Bucket.Upload(ctx, key, options(d.Keys.Channel.Settings, d.r))
	defer upload.Close()
	if err := d.encode(ctx, upload); err != nil || d.totals.Records == 0 {
		return err
	}
	return d.Bucket.commit(ctx, key, upload)
}

// isIn reports whether an existing object has the range's records (D10). It reads the range again:
// records only ever leave a range, so another attempt's object has all records that remain now.
func (d *rangeWriter) isIn(ctx context.Context, key string) (same bool, err error) {
	object, err := bucket.Read(ctx, d.Bucket.Store, key)
	if errors.Is(err, fs.ErrPermission) {
		want := bucket.NewPrediction()
		if err = d.encode(ctx, want); err == nil {
			same, err = d.Bucket.resembles(ctx, key, want.Found(), d.Keys.Channel)
		}
		if err == nil && !same {
			err = d.warn(ctx, key+" seems to have other records. Let the role read objects, so that the channel can compare them.")
		}
		return same, err
	} else if err != nil {
		return false, err
	}
	defer object.Close()
	m, size := newMatcher(object, d.Keys.Channel.Settings.Compression, d.lines()), d.totals.BytesOut
	if err = d.pass(ctx, m.add); err == nil {
		same, err = m.result(d.totals.Expired == 0)
	}
	if d.totals.BytesOut = size; err == nil && !same {
		err = d.warn(ctx, key+" has other records.")
	}
	return same, err
}

func (d *rangeWriter) warn(ctx context.Context, text string) error {
	if d.Bucket.Forked.Load() {
		return nil // one warning is enough for a round
	}
	return d.round.Warn(ctx, text+" The channel uses another key. "+delivery.Forked, true)
}

// check returns why a record does not have the format, or "" twice.
func check(format string, data []byte) (code, message string) {
	switch {
	case format == "BYTE_ARRAY" || format == "JSON" && jsonscan.Rules{UTF8: true}.Valid(data):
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
	write   delivery.DeadLetters
	r       *pb.ChannelRange
	start   uint64 // of the span
	letters []delivery.DeadLetter
}

func (p *pendingLetters) add(ctx context.Context, d delivery.DeadLetter) (err error) {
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
