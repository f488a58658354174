package records

import (
	"bytes"
	"cmp"
	"crypto/cipher"
	"slices"
	"sync"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/transport"
	"shardstream/internal/prefetch"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A put hashes its keys, routes its records, and builds one batch per shard. It decodes the data from the body directly into
// the batches. A round then sends them (round.go).

// A put is retried at two levels. An SDK's call (put.invocation) has one or more attempts (put.attempt), and each is an
// HTTP request with a put of its own. Within a put, the gateway retries in rounds; see put_send.go. A record is in one of
// these states:
//   - Unfinished: done is not set. In each round, route adds the record to its shard's putGroup, or leaves it waiting.
//   - In doubt: it is unfinished, and the shard in perhapsIn may already have it, for example after a lost response. That
//     shard's leader deduplicates a retry. If a reshard routes the record elsewhere, that shard is asked first (repeat.go).
//   - Stored: a leader has confirmed the record, and succeed has set done and the sequence number. This state is final.
//   - Failed: fail has set done and the error, although a shard may have the record. If its shard closes while the put
//     waits for other records, resumeRefused puts the record in doubt.
//
// The request's goroutine owns the put until recycle, but lends it to the sender of a shared round (gather.go). The goroutines
// that send starts change only their own node's groups, and end before send returns. A group lasts for one round.

// putRecordState tracks one record of a put across its rounds.
type putRecordState struct {
	key      []byte
	explicit []byte // the explicit hash key, or nil
	blob     kinesis.Blob
	data     []byte // the decoded data; replaces blob if plain is set
	plain    bool

	hash   stream.HashKey
	routed bool  // hash comes from the keys, and not from spread
	group  int32 // index in put.groups for this round, or -1 if the record waits
	done   bool
	sent   bool // an earlier round sent the record
	part   bool // the record is in the admitted part of a throttled batch
	// perhapsIn is 1 + the number of a shard that may have stored the record
	// without confirming it, or 0 if there is no such shard.
	perhapsIn int64
}

func (r *putRecordState) dataLen() int {
	if r.plain {
		return len(r.data)
	}
	return r.blob.Len()
}

// size returns the size of the record as Kinesis counts it, in bytes.
func (r *putRecordState) size() int { return len(r.key) + r.dataLen() }

// isAggregate reports whether the record has a key and the KPL's aggregated format.
func (r *putRecordState) isAggregate() bool {
	return len(r.key) > 0 && (r.blob.IsAggregate() || bytes.HasPrefix(r.data, []byte(kinesis.AggregateMagic)))
}

func (r *putRecordState) appendData(dst []byte) ([]byte, error) {
	if r.plain {
		return append(dst, r.data...), nil
	}
	return r.blob.AppendTo(dst)
}

// putGroup holds the records that one round sends to one shard.
type putGroup struct {
	shard *pb.Shard
	node  string
	// number and created are copies from shard, which has left the processor's cache when settle needs them.
	number  uint32
	created int64
	route   int // index in the stream's routes
	count   int
	size    int          // batch size in bytes
	batch   stream.Batch // plain; part of put.plain
	// repeat means that an earlier round sent some of the records. sent means that this round called Append. doubt means that the
	// leader may have stored the batch despite an error.
	repeat, sent, doubt bool
	part                bool // the batch is the admitted part of a throttled batch

	kind     stream.Kind // the outcome; 0 means stored
	detail   string
	admitted int // if kind is Throttled, how many leading records fit the limits
	base     stream.Offset
	second   int64 // arrival time, Unix s
}

// put is the state of one PutRecord or PutRecords. A pool reuses it for later
// requests.
type put struct {
	scan    kinesis.PutScan
	records []putRecordState
	results []kinesis.PutResult
	bytes   int // size of all records; prepare sets it

	groups []putGroup
	slots  []int32 // for each route, 1 + its index in groups, or 0
	plain  []byte  // a pooled buffer for the groups' batches, from build until the round has encoded them
	rounds int     // that the put has begun

	// key and keyID are the data key that encrypts the records. They are nil and
	// 0 for an unencrypted stream.
	key   cipher.AEAD
	keyID uint32
	codec stream.Codec // of the current round

	pause   time.Duration // of the producer, before this put; see transport.Request.Pause
	request [16]byte      // see Call.BatchID
	// invocation and attempt identify the SDK's call and its retry; see
	// InvocationOf.
	invocation [16]byte
	attempt    uint16
	doubt      bool     // some record has perhapsIn set
	asked      []uint32 // closed shards that have answered FindRepeat for this request
	shared     *shared
	held       []bool // for each route, whether its records wait for a parent's FindRepeat
	parts      int    // number of rounds in which a leader admitted only part of a batch

	auto       bool             // the stream's record distribution was AUTO when the put began
	placed     bool             // all records have their hash keys
	places     []stream.HashKey // the hash keys that spread has chosen, by record
	dedupQuery dedupQuery
	overtaken  bool // another attempt has taken over the call, so this attempt stops

	faults putFaults

	stored, storedBytes, failed int
	failure                     *kinesis.Error // the error of the last failed record, which PutRecord returns
}

var puts = sync.Pool{New: func() any { return new(put) }}

// recycle clears all references to the request and returns p to the pool.
func (p *put) recycle() {
	clear(p.records)
	p.records = p.records[:0]
	clear(p.results)
	p.results = p.results[:0]
	clear(p.groups)
	p.groups = p.groups[:0]
	p.scan.Forget()
	p.stored, p.storedBytes, p.failed, p.failure = 0, 0, 0, nil
	p.key, p.keyID = nil, 0
	p.doubt, p.asked, p.parts = false, p.asked[:0], 0
	p.plain, p.rounds = nil, 0
	p.places, p.dedupQuery, p.overtaken = p.places[:0], dedupQuery{}, false
	puts.Put(p)
}

func (p *put) fromScan() {
	p.records = p.records[:0]
	for i := range p.scan.Entries {
		e := &p.scan.Entries[i]
		p.records = append(p.records, putRecordState{key: e.PartitionKey, explicit: e.ExplicitHashKey, blob: e.Data})
	}
}

// add appends a record from the exact decoder.
func (p *put) add(key string, explicit *string, data []byte) {
	r := putRecordState{key: []byte(key), data: data, plain: true}
	if explicit != nil {
		r.explicit = []byte(*explicit)
	}
	p.records = append(p.records, r)
}

// putTarget returns the stream for a put. largest is the size of the largest
// record. If the put would fail with the cached metadata, putTarget checks up-to-date metadata.
func putTarget(c *operation.Call, a address.Stream, largest int) (*metadata.View, *metadata.Stream, string, *kinesis.Error) {
	m, failure := c.Cached()
	if failure != nil {
		return nil, nil, "", failure
	}
	exists := func(v *metadata.Stream) bool {
		return v != nil && v.Status != pb.StreamStatus_STREAM_STATUS_CREATING
	}
	refusal := func(v *metadata.Stream) *kinesis.Error { return cmp.Or(c.MustBeIntended(v), readOnly(v)) }
	v, account := a.Find(m)
	if !exists(v) || refusal(v) != nil || largest > maxRecordSize(v) {
		if m, failure = c.Linearizable(); failure != nil {
			return nil, nil, "", failure
		}
		v, account = a.Find(m)
		if !exists(v) {
			return nil, nil, "", kinesis.StreamNotFound(a.Name, account)
		}
		if failure := refusal(v); failure != nil {
			return nil, nil, "", failure
		}
	}
	return m, v, account, nil
}

// readOnly returns the error for a put to a mirror or to a fenced stream, and nil for any other stream.
func readOnly(v *metadata.Stream) *kinesis.Error {
	switch {
	case v.Mirror != nil:
		return kinesis.StreamIsMirror(v.Name)
	case v.FencedMs != 0:
		return kinesis.StreamIsFenced(v.Name)
	}
	return nil
}

func maxRecordSize(v *metadata.Stream) int { return int(v.MaxRecordKib) << 10 }

func (p *put) largest() (size int) {
	for i := range p.records {
		size = max(size, p.records[i].dataLen())
	}
	return size
}

func (p *put) lacksKey() bool {
	for i := range p.records {
		if len(p.records[i].key) == 0 {
			return true
		}
	}
	return false
}

// prepare hashes the records' keys and checks their sizes against the stream's
// limits. It returns undecoded if only the exact decoder can determine the
// sizes.
func (p *put) prepare(op kinesis.Op, v *metadata.Stream) *kinesis.Error {
	total, limit := 0, maxRecordSize(v)
	for i := range p.records {
		r := &p.records[i]
		// In an AUTO stream, only the KPL's aggregates are routed by their keys; see spread.go.
		r.group, r.routed = -1, !p.auto || r.isAggregate()
		switch {
		case !r.routed:
			r.explicit = nil
		case r.explicit != nil:
			k, ok := stream.ParseHashKey(r.explicit)
			if !ok {
				return kinesis.InvalidExplicitHashKey(string(r.explicit))
			}
			r.hash = k
		default:
			r.hash = stream.HashPartitionKey(r.key)
		}
		if r.dataLen() > limit {
			return p.tooLarge(kinesis.RecordTooLarge(op, i, limit))
		}
		total += r.size()
	}
	if op == kinesis.PutRecords && total > kinesis.MaxRequestSize {
		return p.tooLarge(kinesis.RequestTooLarge())
	}
	p.bytes = total
	p.results = slices.Grow(p.results[:0], len(p.records))[:len(p.records)]
	return nil
}

// tooLarge returns failure if the scanned sizes are exact, and undecoded
// otherwise. The scanner counts JSON escapes in a long base64 text as data.
func (p *put) tooLarge(failure *kinesis.Error) *kinesis.Error {
	if !p.decodes() {
		return undecoded
	}
	return failure
}

// route groups the unfinished records by shard and computes each batch's size.
// It returns how many records wait for a sealing shard's children, and how many
// have no usable shard.
func (p *put) route(v *metadata.Stream) (waiting, missing int) {
	if len(p.slots) < len(v.Routes) {
		p.slots = make([]int32, len(v.Routes))
	}
	clear(p.groups)
	p.groups = p.groups[:0]
	for i := range p.records {
		r := &p.records[i]
		if r.done {
			continue
		}
		to := v.Route(r.hash)
		r.group = -1
		switch {
		case to == nil, to.Sealing && to.Node == "": // an offline shard cannot finish sealing
			missing++
			continue
		case to.Sealing:
			waiting++
			continue
		case len(p.held) > 0 && p.held[to.Index]:
			continue
		}
		slot := &p.slots[to.Index]
		if *slot == 0 {
			p.groups = append(p.groups, putGroup{shard: to.Shard, node: to.Node, route: to.Index, size: stream.BatchHeaderSize + stream.PromotedSecondSize})
			*slot = int32(len(p.groups))
			prefetch.Value(to.Shard) // for build
		}
		r.group = *slot - 1
		g := &p.groups[r.group]
		g.count++
		g.repeat, g.part = g.repeat || r.sent, g.part || r.part
		g.size += stream.RecordHeaderSize + len(r.key) + r.dataLen()
	}
	for i := range p.groups {
		p.slots[p.groups[i].route] = 0
	}
	return waiting, missing
}

// decodes reports whether the data of each record decodes, and has the length that the scanner has found.
func (p *put) decodes() bool {
	data := transport.GetBuffer(0)
	defer func() { transport.PutBuffer(data) }()
	for i := range p.records {
		var err error
		if data, err = p.records[i].appendData(data[:0]); err != nil || len(data) != p.records[i].dataLen() {
			return false
		}
	}
	return true
}

// decodeSlack is how many bytes the base64 decoder may write past the end of the data.
const decodeSlack = 3

// build builds each group's plain batch in p.plain. It returns false if a record's data does not decode. The batches of
// all rounds have the same ids, so the leader recognises a repeat (I22).
func (p *put) build(v *metadata.Stream) bool {
	total := 0
	for i := range p.groups {
		total += p.groups[i].size + decodeSlack
	}
	p.plain = transport.GetBuffer(total)
	space := p.plain[:total]
	for i := range p.groups {
		g := &p.groups[i]
		g.kind = stream.Internal // until the round has an outcome, which it never gets if its sender panics (I19)
		g.number, g.created = g.shard.Number, metadata.SecondOfPuts(g.shard)
		id, size := stream.ShardID{Stream: stream.StreamID(v.Id), Number: g.number}, g.size+decodeSlack
		g.batch, space = stream.NewBatch(space[:0:size], id, p.request, p.invocation, p.attempt), space[size:]
		if g.shard.Promoted {
			g.batch = g.batch.WithPromotedSecond(g.created)
		}
	}
	for i := range p.records {
		r := &p.records[i]
		if r.done || r.group < 0 {
			continue
		}
		g := &p.groups[r.group]
		b := g.batch.AppendRecordHeader(r.key, uint16(i), r.explicit != nil, r.dataLen())
		before := len(b)
		grown, err := r.appendData(b)
		if err != nil || len(grown)-before != r.dataLen() {
			return false
		}
		g.batch = grown
	}
	for i := range p.groups {
		stream.FinishBatch(p.groups[i].batch, p.groups[i].count)
	}
	return true
}

// takeKey sets the put's data key if the stream is encrypted. All rounds use this key, even if the stream gets another. That is
// safe because the metadata keeps a retired key a day longer than its records.
func takeKey(c *operation.Call, p *put, m *metadata.View, v *metadata.Stream, account string) *kinesis.Error {
	if v.DataKey == 0 {
		return nil
	}
	key, err := c.Keys.Open(c.Context, m, v, v.FindDataKey(v.DataKey))
	if err != nil {
		return c.Fail(err, operation.Subject{Name: v.Name, Account: account})
	}
	p.key, p.keyID = key, v.DataKey
	return nil
}

// encryptionType returns the EncryptionType for the put's answer, or "" to omit
// it.
func (p *put) encryptionType() string {
	if p.key == nil {
		return ""
	}
	return kinesis.EncryptionTypeKMS
}
