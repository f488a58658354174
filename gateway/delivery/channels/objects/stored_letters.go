package objects

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/keys"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// maxFailedRecords bounds the memory for the dead letters of one range (D8). A plan stays far below it.
const maxFailedRecords = 1 << 20

// LetterObject is a stored object of dead letters. None of its records comes before the offset Start.
type LetterObject struct {
	Key   string
	Start uint64
	Size  int64
}

// List returns the objects with the dead letters of a range of a redelivery, sorted by their starts. If there are more than
// limit, it returns the first ones, and at least one more with a later start.
//
// A key contains a hash of the cluster id, the shard's count of recoveries and the choice (keys.Namer). List computes the key
// prefix for each combination, called a series, so it never sees the letters of another channel with the same prefix.
func (l Letters) List(ctx context.Context, r *pb.ChannelRange, limit int) (objects []LetterObject, _ error) {
	n, end := l.Keys, r.End
	n.Redelivery = r.LettersOf
	clusters := []string{n.Cluster}
	if l.OriginCluster != "" {
		clusters = append(clusters, l.OriginCluster)
	}
	// After a recovery or a restore, the channel delivers some offsets again, and their newer letters replace the older ones.
	// So go from the newest count of recoveries to the oldest, and end each search where the newer letters begin.
	for recoveries := int(r.Recoveries); recoveries >= 0; recoveries-- {
		left := &pb.ChannelRange{Shard: r.Shard, Start: r.Start, End: end, Recoveries: uint32(recoveries)}
		for _, n.Cluster = range clusters {
			for n.Choice = range maxChoices {
				found, err := l.listSeries(ctx, n, left, limit)
				if err != nil {
					return nil, err
				}
				if len(found) == 0 {
					break
				}
				objects, end = append(objects, found...), min(end, found[0].Start)
			}
		}
	}
	slices.SortStableFunc(objects, func(a, b LetterObject) int { return cmp.Compare(a.Start, b.Start) })
	return objects, nil
}

// listSeries is like List for the keys of one Namer and one number of recoveries.
func (l Letters) listSeries(ctx context.Context, n keys.Namer, r *pb.ChannelRange, limit int) (objects []LetterObject, _ error) {
	after, err := n.DeadLetterStem(r)
	if err != nil {
		return nil, err
	}
	prefix := after[:len(after)-keys.OffsetDigits]
	for {
		page, err := l.Bucket.ListPage(ctx, prefix, after)
		if err != nil {
			return nil, err
		}
		for _, o := range page {
			after = o.Key
			rest := strings.TrimPrefix(o.Key, prefix)
			start, err := strconv.ParseUint(rest[:min(len(rest), keys.OffsetDigits)], 10, 64)
			if err != nil {
				continue // no channel has written it
			}
			hasEnough := len(objects) > limit && objects[len(objects)-1].Start > objects[limit-1].Start
			if start >= r.End || hasEnough {
				return objects, nil
			}
			objects = append(objects, LetterObject{o.Key, start, o.Size})
		}
		if len(page) < bucket.PageSize {
			return objects, nil
		}
	}
}

// FirstArrival returns when the record of an object's first letter arrived, in Unix ms, or 0 if it has no letter.
func (l Letters) FirstArrival(ctx context.Context, o LetterObject) (ms int64, _ error) {
	err := l.read(ctx, o.Key, func(d letter) { ms = cmp.Or(ms, d.arrivalMs()) })
	return ms, err
}

func (d letter) arrivalMs() int64 { return int64(math.Round(d.Arrival * 1000)) }

// recordID has the arrival time because a recovery can give a sequence number to a new record.
type recordID struct {
	sequence  stream.SequenceNumber
	arrivalMs int64
}

// failures has the parts of each record that have dead letters. A record without parts has failed as a whole.
type failures struct {
	parts map[recordID][]delivery.Part
	last  stream.SequenceNumber // the highest one
}

func (f *failures) add(d letter) {
	sequence, ok := stream.ParseExactSequence(d.SequenceNumber)
	if !ok {
		return
	}
	id := recordID{sequence, d.arrivalMs()}
	parts := f.parts[id]
	if part := (delivery.Part{Number: d.Part, Value: d.Value}); part != (delivery.Part{}) {
		parts = append(parts, part)
	}
	f.parts[id] = parts
	if sequence.Compare(f.last) > 0 {
		f.last = sequence
	}
}

// Reader is the type of delivery.Round.Read.
type Reader = func(context.Context, *pb.ChannelRange) iter.Seq2[delivery.Record, error]

// Failed returns a reader for a redelivery. It yields each record once that has dead letters in the range and
// that read still finds.
func (l Letters) Failed(read Reader) Reader {
	return func(ctx context.Context, r *pb.ChannelRange) iter.Seq2[delivery.Record, error] {
		return func(yield func(delivery.Record, error) bool) {
			if err := l.visitFailed(ctx, r, read, func(record delivery.Record) bool { return yield(record, nil) }); err != nil {
				yield(delivery.Record{}, err)
			}
		}
	}
}

// visitFailed searches the stream from each object's start to its last letter, because the sequence number of a
// mirrored record does not show its offset.
func (l Letters) visitFailed(ctx context.Context, r *pb.ChannelRange, read Reader, visit func(delivery.Record) bool) error {
	objects, err := l.List(ctx, r, math.MaxInt)
	if err != nil {
		return err
	}
	created, failed := l.CreatedSecond(r.Shard), failures{parts: make(map[recordID][]delivery.Part)}
	for i, o := range objects {
		if err := l.read(ctx, o.Key, failed.add); err != nil {
			return err
		}
		if len(failed.parts) > maxFailedRecords {
			return errors.New(o.Key + " and the objects before it have more dead letters than the channel has written")
		}
		span := &pb.ChannelRange{Shard: r.Shard, Start: o.Start, End: r.End, Recoveries: r.Recoveries}
		if i+1 < len(objects) {
			span.End = objects[i+1].Start // the span is empty if that object has more letters for it
		}
		for record, err := range read(ctx, span) {
			if err != nil {
				return err
			}
			id := recordID{record.Sequence(r.Shard, created), record.ArrivalMs}
			if parts, ok := failed.parts[id]; ok {
				delete(failed.parts, id)
				slices.SortFunc(parts, delivery.Part.Compare)
				parts = slices.Compact(parts)
				record.Parts = parts
				if !visit(record) {
					return nil
				}
			}
			if id.sequence.Compare(failed.last) >= 0 {
				break
			}
		}
	}
	return nil
}
