// Package objects delivers the rounds of a channel to a bucket, as one object per range, and writes
// the dead letters of all channels.
//
// A round is a fixed set of offset ranges, one for each of some shards. A dead letter names a record that the destination can't
// take, and the reason. The keys of a range's object depend only on the round's plan, and no object is ever overwritten.
package objects

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"strconv"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/keys"
	"shardstream/internal/bucket"
	"shardstream/internal/jsonscan"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// letterSpan is the delivery.Scanner.LetterSpan of buckets.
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
			sum.Totals.Retried += t.Retried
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

// pass reads the range and counts it. It writes the dead letters, and gives the other records and parts to add.
func (d *rangeWriter) pass(ctx context.Context, add func([]byte) error) error {
	format := d.Keys.Channel.Settings.Format
	oneLine := format == "JSON" && d.Keys.Version >= keys.SplittingVersion
	var compacted bytes.Buffer
	d.totals.Reset()
	scanner := delivery.Scanner{Round: d.round, Format: format, DeadLetters: d.DeadLetters, LetterSpan: letterSpan, Totals: &d.totals}
	scanner.Add = func(data []byte) (*delivery.Problem, error) {
		if problem := check(format, data); problem != nil {
			return problem, nil
		}
		if oneLine && spansLines(data) {
			compacted.Reset()
			if err := json.Compact(&compacted, data); err != nil {
				return nil, err
			}
			data = compacted.Bytes()
		}
		return nil, add(data)
	}
	err := scanner.Scan(ctx, d.r)
	d.reason = scanner.Reason
	return err
}

// spansLines reports whether data has a line break before its end. Hadoop's readers also break at a lone carriage return.
func spansLines(data []byte) bool {
	data = bytes.TrimSuffix(bytes.TrimSuffix(data, newline), []byte("\r"))
	return bytes.IndexByte(data, '\n') >= 0 || bytes.IndexByte(data, '\r') >= 0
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
// The object may have further records only if some records of the range may have expired.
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
		complete := d.totals.Expired == 0 && d.Keys.Redelivery == 0 // a redelivery does not count what has expired
		same, err = m.result(complete)
	}
	d.totals.BytesOut = size
	if err == nil && !same {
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

var (
	notUTF8 = &delivery.Problem{Code: "INVALID_UTF8", Message: "The record is not valid UTF-8."}
	notJSON = &delivery.Problem{Code: "INVALID_JSON", Message: "The record is not valid JSON."}
)

// check returns why data does not have the format, or nil.
func check(format string, data []byte) *delivery.Problem {
	switch {
	case format == "BYTE_ARRAY" || (format == "JSON" && jsonscan.Rules{UTF8: true}.Valid(data)):
		return nil
	case !utf8.Valid(data):
		return notUTF8
	case format == "JSON":
		return notJSON
	}
	return nil
}

func options(s *pb.ChannelSettings, r *pb.ChannelRange) bucket.Options {
	return bucket.Options{StorageClass: s.GetObjects().GetStorageClass(), KMSKey: s.KmsKeyId, Metadata: map[string]string{
		"shardstream-shard": stream.ShardName(r.Shard), "shardstream-start": strconv.FormatUint(r.Start, 10), "shardstream-end": strconv.FormatUint(r.End, 10),
	}}
}
