package tail

import (
	"cmp"
	"net/http"
	"slices"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	"shardstream/stream"
)

// Sample counts a shard's latest records by partition key. An aggregate is one record.
type Sample struct {
	Keys   []*KeyCount `json:"keys"`   // the most frequent first
	FromMs int64       `json:"fromMs"` // the arrival of the first record
	ToMs   int64       `json:"toMs"`   // the arrival of the last record
}

// KeyCount is one partition key's part of a sample.
type KeyCount struct {
	Key string `json:"key"`
	// Hash is empty if the key did not route the records. The log does not store explicit hash keys.
	Hash    string `json:"hash,omitempty"`
	Records int    `json:"records"`
	Bytes   int    `json:"bytes"`
}

// SampleKeys samples one shard, with the rights and rate caps of a poll.
func SampleKeys(c *operation.Call, caps *Caps, name string, number uint64) (*Sample, *kinesis.Error) {
	p, failure := admitPoll(c, caps, name, Request{})
	if failure != nil {
		return nil, failure
	}
	defer p.settle(caps)
	i := slices.IndexFunc(p.shards, func(s *shard) bool { return uint64(s.Number) == number })
	if i < 0 || !metadata.IsListed(p.shards[i].Shard) {
		return nil, kinesis.InvalidArgument("The stream has no shard with this number.")
	}
	s := p.shards[i]
	p.findEndsOf([]*shard{s})
	err := p.readLatest(s, maxRecords)
	if fitted := uint64(len(s.records)); err == nil && fitted > 0 && fitted < s.share {
		err = p.readLatest(s, fitted) // large records ended the read before the latest records
	}
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	if s.problem != "" {
		return nil, &kinesis.Error{Status: http.StatusServiceUnavailable, Code: kinesis.CodeServiceUnavailable, Message: s.problem}
	}
	return p.countKeys(s), p.chargeRead(s.records)
}

func (p *poll) readLatest(s *shard, count uint64) error {
	if s.share = min(s.backlog(), count); s.share == 0 {
		return nil
	}
	s.next, s.records = s.high-s.share, nil
	return p.readAll([]*shard{s})
}

func (p *poll) countKeys(s *shard) *Sample {
	sample := &Sample{Keys: []*KeyCount{}}
	counts := make(map[KeyCount]*KeyCount)
	for _, r := range s.records {
		id := KeyCount{Key: r.Key}
		// A hash can lie outside the shard if the stream was AUTO earlier.
		if hash := stream.HashPartitionKey([]byte(r.Key)); !r.explicitHash && !p.stream.AutoDistribution && metadata.HashRange(s.Shard).Contains(hash) {
			id.Hash = hash.String()
		}
		count := counts[id]
		if count == nil {
			count = &id
			counts[id], sample.Keys = count, append(sample.Keys, count)
		}
		count.Records++
		count.Bytes += r.Size + len(r.Key)
		sample.FromMs, sample.ToMs = cmp.Or(sample.FromMs, r.ArrivalMs), r.ArrivalMs
	}
	slices.SortStableFunc(sample.Keys, func(x, y *KeyCount) int { return cmp.Compare(y.Records, x.Records) })
	return sample
}
