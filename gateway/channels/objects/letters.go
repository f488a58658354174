package objects

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"slices"

	"shardstream/gateway/channels/delivery"
	"shardstream/gateway/channels/keys"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Letters writes the dead letters of a channel as JSON Lines.
type Letters struct {
	Keys      keys.Namer
	Bucket    Bucket
	StreamARN string
	// CreatedSecond returns the creation time that a shard's sequence numbers contain.
	CreatedSecond func(shard uint32) int64
}

type letter struct {
	StreamARN      string  `json:"streamARN"`
	ShardID        string  `json:"shardId"`
	SequenceNumber string  `json:"sequenceNumber"`
	Arrival        float64 `json:"approximateArrivalTimestamp"` // Unix seconds, as in GetRecords
	Code           string  `json:"errorCode"`
	Message        string  `json:"errorMessage"`
}

// maxLetters limits how much of an existing object Write reads, in bytes.
const maxLetters = 64 << 20

// Write is a delivery.DeadLetters. If an object has the key, the letters that it lacks go to the next key (D10).
func (l Letters) Write(ctx context.Context, r *pb.ChannelRange, letters []delivery.DeadLetter) error {
	if len(letters) == 0 {
		return nil
	}
	var left []letter
	created := l.CreatedSecond(r.Shard)
	for _, d := range letters {
		sequence := d.Sequence(r.Shard, created)
		left = append(left, letter{l.StreamARN, stream.ShardName(r.Shard), sequence.String(), float64(d.ArrivalMs) / 1000, d.Code, d.Message})
	}
	write := func(key string) error {
		upload := l.Bucket.Upload(ctx, key, bucket.Options{KMSKey: l.Keys.Channel.Settings.KmsKeyId})
		defer upload.Close()
		if err := encodeLetters(upload, left); err != nil {
			return err
		}
		return l.Bucket.commit(ctx, key, upload)
	}
	_, err := place(l.Keys, keys.Namer.DeadLetters, r, write, func(key string) (bool, error) {
		stored, err := l.stored(ctx, key)
		if errors.Is(err, fs.ErrPermission) {
			want := bucket.NewPrediction()
			_ = encodeLetters(want, left) // write has encoded them before
			return l.Bucket.resembles(ctx, key, want.Found(), l.Keys.Channel)
		}
		left = slices.DeleteFunc(left, func(d letter) bool { return stored[d.record()] })
		return len(left) == 0, err
	})
	return err
}

// record returns the part of a letter that identifies its record. The rest can differ between gateways.
func (d letter) record() letter { return letter{SequenceNumber: d.SequenceNumber, Arrival: d.Arrival} }

func encodeLetters(w io.Writer, letters []letter) error {
	lines := json.NewEncoder(w)
	for _, d := range letters {
		if err := lines.Encode(d); err != nil {
			return err
		}
	}
	return nil
}

// stored returns the records that an object has letters for.
func (l Letters) stored(ctx context.Context, key string) (map[letter]bool, error) {
	object, err := bucket.Read(ctx, l.Bucket.Store, key)
	if err != nil {
		return nil, err
	}
	defer object.Close()
	source, records := &failureReader{Reader: io.LimitReader(object, maxLetters)}, make(map[letter]bool)
	for lines, d := json.NewDecoder(source), (letter{}); lines.Decode(&d) == nil; {
		records[d.record()] = true
	}
	return records, source.err
}
