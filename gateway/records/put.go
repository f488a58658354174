package records

import (
	"bytes"
	"cmp"
	"crypto/cipher"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"shardstream/gateway/faults"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/metrics"
	"shardstream/gateway/operation"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A put hashes its keys, routes its records, builds one batch per shard, and
// calls Append once per node. It decodes the data from the body directly into
// the batches.

// putRecordState tracks one record of a put across attempts.
type putRecordState struct {
	key      []byte
	explicit []byte // the explicit hash key, or nil
	blob     kinesis.Blob
	data     []byte // the decoded data; replaces blob if plain is set
	plain    bool

	hash   stream.HashKey
	routed bool  // hash comes from the keys, and not from spread
	group  int32 // index in put.groups for this attempt, or -1 if the record waits
	done   bool
	sent   bool // an earlier attempt sent the record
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

// putGroup holds the records that one attempt sends to one shard.
type putGroup struct {
	shard *pb.Shard
	node  string
	count int
	size  int // batch size in bytes
	batch stream.Batch
	// repeat means that an earlier attempt sent some of the records. sent means
	// that this attempt called Append. doubt means that the leader may have
	// stored the batch despite an error.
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
	order  []int32 // indexes in groups, sorted by node

	// key and keyID are the data key that encrypts the records. They are nil and
	// 0 for an unencrypted stream.
	key   cipher.AEAD
	keyID uint32

	request [16]byte // see Call.BatchID
	// invocation and attempt identify the SDK's call and its retry; see
	// InvocationOf.
	invocation [16]byte
	attempt    uint16
	doubt      bool     // some record has perhapsIn set
	asked      []uint32 // closed shards that have answered FindRepeat for this request
	shared     *shared
	held       []bool // for each route, whether its records wait for a parent's FindRepeat
	parts      int    // number of attempts in which a leader admitted only part of a batch

	auto      bool             // the stream's record distribution was AUTO when the put began
	placed    bool             // all records have their hash keys
	places    []stream.HashKey // the hash keys that spread has chosen, by record
	survey    survey
	overtaken bool // another attempt has claimed the call, so this attempt stops

	faults    faults.Rates // nil unless a user has injected faults
	faultSeed uint64       // selects the records that fail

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
	p.places, p.survey, p.overtaken = p.places[:0], survey{}, false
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
// record. If the cached metadata lacks the stream, shows it as CREATING, or has
// too low a record limit, putTarget checks up-to-date metadata.
func putTarget(c *operation.Call, a operation.Address, largest int) (*metadata.View, *metadata.Stream, string, *kinesis.Error) {
	m, failure := c.Cached()
	if failure != nil {
		return nil, nil, "", failure
	}
	exists := func(v *metadata.Stream) bool {
		return v != nil && v.Status != pb.StreamStatus_STREAM_STATUS_CREATING
	}
	v, account := a.Find(m)
	if !exists(v) || largest > maxRecordSize(v) {
		if m, failure = c.Linearizable(); failure != nil {
			return nil, nil, "", failure
		}
		if v, account = a.Find(m); !exists(v) {
			return nil, nil, "", kinesis.StreamNotFound(a.Name, account)
		}
	}
	return m, v, account, nil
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

// store sends the records to their shards' leaders and fills p.results. It
// retries until every record is stored or has failed, or until the request
// times out. If a record's data does not decode, store returns false before it
// calls any broker.
func store(c *operation.Call, p *put, m *metadata.View, v *metadata.Stream, account string) bool {
	defer p.count(c, v)
	p.request = c.BatchID()
	p.takeFaults(c, v)
	p.placed, p.survey.needed = false, p.attempt > 1 && needsSurvey(c, v)
	// Normally build finds invalid data before anything is sent. After an SDK's
	// retry, a reshard or an injected fault, the first build may skip records, so
	// check all data now.
	if (p.attempt > 1 || !v.Settled(forgotten(c)) || p.faults != nil) && !p.decodes() {
		return false
	}
	patience := operation.Patience{Call: c, Stream: v.Id}
	for {
		parts, again := p.parts, p.place(c, m, v, account)
		if again == 0 && !p.overtaken {
			var decoded bool
			if again, decoded = round(c, p, m, v, account); !decoded {
				return false
			}
		}
		if p.overtaken {
			return true
		}
		if again == 0 {
			if p.parts > parts {
				continue // send the admitted records at once
			}
			return true
		}
		waited := patience.Wait(m, again)
		m = c.Mirror.Load()
		next := m.ByID[v.Id]
		gone := !v.IsSame(next)
		if !waited || gone {
			if gone {
				again, c.Missing = stream.NotFound, v
			}
			p.giveUp(v, account, again)
			return true
		}
		p.resumeRefused(v, next)
		v = next
	}
}

// round sends the unfinished records once. It returns the reason to wait for another round, or 0.
func round(c *operation.Call, p *put, m *metadata.View, v *metadata.Stream, account string) (again stream.Kind, decoded bool) {
	again = askParents(c, p, m, v)
	if p.faults != nil {
		p.injectFaults(c, v, account)
	}
	waiting, missing := p.route(v)
	if !p.build(c, v) {
		return 0, false
	}
	send(c, p, m, v)
	again = longer(again, p.settle(c, v, account))
	if waiting > 0 {
		again = longer(again, stream.Unavailable)
	}
	if missing > 0 {
		again = longer(again, stream.Offline)
	}
	return again, true
}

// resumeRefused clears the failures of records whose shard was closed between two versions of the
// stream. These records go to the children together with the records that still wait.
//
// So each attempt of an SDK offers a child the same records: all that no parent has stored. The
// child's leader relies on that. If one attempt left out a record in the middle, the leader would
// mistake the next attempt's records for the stored records, and acknowledge them (I19).
func (p *put) resumeRefused(old, now *metadata.Stream) {
	for i := range p.records {
		if p.results[i].ErrorCode == "" {
			continue
		}
		r := &p.records[i]
		number := old.Route(r.hash).Shard.Number
		if now.Shard(number).GetState() == pb.ShardState_SHARD_STATE_CLOSED {
			r.done, r.group, p.results[i] = false, -1, kinesis.PutResult{}
			r.perhapsIn, p.doubt = int64(number)+1, true
			p.failed--
		}
	}
}

// longer returns the kind for which a request waits longer, or 0 if both are 0.
// Offline has the shortest wait.
func longer(a, b stream.Kind) stream.Kind {
	if a == 0 || a == stream.Offline && b != 0 {
		return b
	}
	return a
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
			p.groups = append(p.groups, putGroup{shard: to.Shard, node: to.Node, size: stream.BatchHeaderSize})
			*slot = int32(len(p.groups))
		}
		r.group = *slot - 1
		g := &p.groups[r.group]
		g.count++
		g.repeat, g.part = g.repeat || r.sent, g.part || r.part
		g.size += stream.RecordHeaderSize + len(r.key) + r.dataLen()
	}
	for i := range p.groups {
		p.slots[v.Route(metadata.HashRange(p.groups[i].shard).Start).Index] = 0
	}
	return waiting, missing
}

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

// build builds each group's batch. It returns false if a record's data does not
// decode.
//
// Every attempt allocates new batches, because an in-process broker may still
// use the bytes of a canceled attempt. The new batches have the same ids, so
// the leader recognises a repeat (I22).
func (p *put) build(c *operation.Call, v *metadata.Stream) bool {
	for i := range p.groups {
		g := &p.groups[i]
		id := stream.ShardID{Stream: stream.StreamID(v.Id), Number: g.shard.Number}
		if p.key != nil {
			size := g.size + stream.EncryptedSize(g.count)
			g.batch = stream.NewEncryptedBatch(make([]byte, 0, size+decodeSlack), id, p.request, p.invocation, p.attempt, p.keyID, g.count)
			continue
		}
		g.batch = stream.NewBatch(make([]byte, 0, g.size+decodeSlack), id, p.request, p.invocation, p.attempt)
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
		if g := &p.groups[i]; p.key != nil {
			g.batch = g.batch.Encrypt(p.key, g.count)
		} else {
			stream.FinishBatch(g.batch, g.count)
		}
	}
	return true
}

// send calls Append once per node, in parallel, and records each group's
// outcome.
func send(c *operation.Call, p *put, m *metadata.View, v *metadata.Stream) {
	p.order = p.order[:0]
	for i := range p.groups {
		p.order = append(p.order, int32(i))
	}
	node := func(i int32) string { return p.groups[i].node }
	slices.SortStableFunc(p.order, func(a, b int32) int { return cmp.Compare(node(a), node(b)) })
	var wg sync.WaitGroup
	for rest := p.order; len(rest) > 0; {
		n := 1
		for n < len(rest) && node(rest[n]) == node(rest[0]) {
			n++
		}
		groups := rest[:n]
		rest = rest[n:]
		if len(rest) == 0 {
			appendAt(c, m, v, p, groups)
		} else {
			wg.Go(func() { appendAt(c, m, v, p, groups) })
		}
	}
	wg.Wait()
}

// appendAt sends groups that share a node in one Append, and records their
// outcomes.
func appendAt(c *operation.Call, m *metadata.View, v *metadata.Stream, p *put, groups []int32) {
	fail := func(kind stream.Kind, detail string) {
		for _, i := range groups {
			p.groups[i].kind, p.groups[i].detail = kind, detail
		}
	}
	node := p.groups[groups[0]].node
	if node == "" {
		fail(stream.Offline, "no leader")
		return
	}
	data, err := c.Broker(m, node)
	if err != nil {
		fail(operation.KindOf(err), err.Error())
		return
	}
	request := &pb.AppendRequest{Batches: make([]*pb.ShardBatch, len(groups))}
	batches, shards := make([]pb.ShardBatch, len(groups)), make([]pb.ShardRef, len(groups))
	note := &operation.NodeCall{Node: node, Stream: v, Shards: make([]uint32, len(groups))}
	for n, i := range groups {
		g := &p.groups[i]
		shards[n].StreamId, shards[n].Shard = v.Id, g.shard.Number
		batches[n].Shard, batches[n].Batch, batches[n].Repeat, batches[n].Part = &shards[n], g.batch, g.repeat, g.part
		if p.key != nil && m.Broker(node).GetShardLimits() {
			batches[n].Sizes = p.sizes(i)
		}
		g.sent, g.doubt = true, true
		request.Batches[n] = &batches[n]
		note.Shards[n] = g.shard.Number
		g.batch = nil // the broker now owns the bytes
	}
	ctx := c.Begin(m, note)
	response, err := data.Append(ctx, request)
	err = c.End(note, err)
	if err == nil && len(response.Results) != len(groups) {
		err = stream.Errorf(stream.Internal, "gateway.append", "%d results for %d batches", len(response.Results), len(groups))
	}
	if err != nil {
		fail(operation.KindOf(err), err.Error())
		return
	}
	for n, i := range groups {
		g, r := &p.groups[i], response.Results[n]
		g.kind, g.detail, g.admitted = stream.Kind(r.Error), r.Detail, int(r.Admitted)
		// A leader returns Unavailable and Offline only before it appends. After
		// any other error, the batch may be stored.
		g.doubt = g.kind != stream.Unavailable && g.kind != stream.Offline
		g.base, g.second = stream.Offset(r.BaseOffset), r.ArrivalMs/1000
	}
}

// sizes returns the sizes of a group's records. The leader needs them for the
// shard's limits, and cannot read them from an encrypted batch.
func (p *put) sizes(group int32) (sizes []uint32) {
	for i := range p.records {
		if r := &p.records[i]; !r.done && r.group == group {
			sizes = append(sizes, uint32(r.size()))
		}
	}
	return sizes
}

// maxParts limits how often a put resends the admitted part of a batch. Other
// puts may use the shard's capacity in between.
const maxParts = 3

// settle writes the results of the groups that are stored or have failed
// permanently. It returns the reason to wait and retry the other groups, or 0
// if none must wait. A record counts as stored only if the leader confirmed its
// batch (I19).
//
// The leader may admit the leading records of a throttled group. settle leaves
// those records for the next attempt and fails the rest.
func (p *put) settle(c *operation.Call, v *metadata.Stream, account string) (again stream.Kind) {
	parts, counts := p.parts, c.Metrics.OfStream(v.Name)
	for i := range p.groups {
		g := &p.groups[i]
		if g.kind == stream.NotFound && !v.IsSame(c.Missing) {
			if c.IsDeleted(v) {
				c.Missing = v
			} else {
				g.kind = stream.Stale // the leader's or the gateway's metadata lags
			}
		}
		if g.kind != 0 && operation.MayRetry(g.kind) {
			again = longer(again, g.kind)
		}
	}
	for i := range p.records {
		r := &p.records[i]
		if r.done || r.group < 0 {
			continue
		}
		g := &p.groups[r.group]
		switch {
		case g.kind == 0:
			p.succeed(counts, i, stream.RecordSequence(g.shard.Number, metadata.CreatedSecond(g.shard), g.base, g.second))
			g.base++
		case g.kind == stream.Throttled && g.admitted > 0 && parts < maxParts:
			g.admitted--
			r.part = true
			p.parts = parts + 1
			// A retry can get this answer for records that the first attempt stored.
			r.perhapsIn, p.doubt = int64(g.shard.Number)+1, true
		case !operation.MayRetry(g.kind):
			if g.kind == stream.Throttled {
				counts.Shard(g.shard.Number).WriteExceeded()
			}
			p.fail(i, g.kind, operation.Subject{Name: v.Name, Account: account, Shard: stream.ShardName(g.shard.Number)})
		default:
			r.sent = r.sent || g.sent
			if g.doubt {
				r.perhapsIn = int64(g.shard.Number) + 1
				p.doubt = true
			}
		}
	}
	for i := range p.groups {
		if g := &p.groups[i]; g.kind != 0 && !operation.MayRetry(g.kind) {
			logFailure(c, g.kind, g.detail, v.Name, g.shard.Number)
		}
	}
	return again
}

func (p *put) succeed(m *metrics.Stream, i int, at stream.SequenceNumber) {
	r := &p.records[i]
	p.results[i] = kinesis.PutResult{Sequence: at}
	r.done = true
	size := r.size()
	p.stored++
	p.storedBytes += size
	m.Shard(at.Shard).Wrote(size)
}

func (p *put) giveUp(v *metadata.Stream, account string, why stream.Kind) {
	for i := range p.records {
		r := &p.records[i]
		if r.done {
			continue
		}
		s := operation.Subject{Name: v.Name, Account: account}
		kind := why
		if r.group >= 0 {
			g := &p.groups[r.group]
			s.Shard = stream.ShardName(g.shard.Number)
			if why != stream.NotFound && g.kind != 0 {
				kind = g.kind
			}
		}
		p.fail(i, kind, s)
	}
}

func (p *put) fail(i int, kind stream.Kind, s operation.Subject) {
	p.records[i].done = true
	p.failed++
	p.failure = operation.AnswerKind(kind, s)
	p.results[i] = kinesis.PutResult{ErrorCode: kinesis.CodeInternalFailure, ErrorMessage: kinesis.RecordFailureMessage}
	switch kind {
	case stream.Throttled:
		p.results[i].ErrorCode, p.results[i].ErrorMessage = p.failure.Code, p.failure.Message
	case stream.DiskFull:
		p.results[i].ErrorMessage = operation.DiskFullMessage
	}
}

// logFailure logs a failed batch, unless the kind is expected in normal
// operation.
func logFailure(c *operation.Call, kind stream.Kind, detail, name string, shard uint32) {
	switch kind {
	case stream.Throttled, stream.DiskFull, stream.NotFound, stream.Timeout:
		return
	}
	c.Log.Error("put failed", "request", c.RequestID(), "stream", name, "shard", shard, "kind", kind, "detail", detail)
}

func (p *put) count(c *operation.Call, v *metadata.Stream) {
	if p.stored+p.failed == 0 {
		return // the data did not decode, so nothing was sent
	}
	counts := c.Metrics.OfStream(v.Name)
	counts.InRecords.Add(float64(p.stored))
	counts.InBytes.Add(float64(p.storedBytes))
	op, throttled := metrics.PutRecord, 0
	if c.Op == kinesis.PutRecords {
		op = metrics.PutRecords
	}
	if p.failed > 0 {
		throttled = p.countFailures(c)
	}
	counts.Op(op).Put(c.Started, p.storedBytes, p.stored, throttled, p.failed-throttled)
}

// countFailures adds the failed records to the metrics, and returns how many
// were throttled.
func (p *put) countFailures(c *operation.Call) (throttled int) {
	for i := range p.results {
		if code := p.results[i].ErrorCode; code != "" {
			c.Metrics.Failed.WithLabelValues(code).Inc()
			if code == kinesis.CodeProvisionedThroughputExceeded {
				throttled++
			}
		}
	}
	if throttled > 0 && c.Op == kinesis.PutRecords { // Metrics.Observe counts a throttled PutRecord
		c.Metrics.Throttled.WithLabelValues(string(c.Op)).Add(float64(throttled))
	}
	return throttled
}

// InvocationOf returns the id of the SDK's call and the attempt number. The id
// stays the same across the SDK's retries (I22). Both are zero if the client
// sends no valid UUID.
//
// The id includes a hash of the body, because some clients reuse one id for
// different calls. The broker cannot compute that hash, because the ciphertext
// of an encrypted stream differs with each attempt.
func InvocationOf(c *operation.Call) (id [16]byte, attempt uint16) {
	// A replay can add blanks, which the signature does not cover.
	id, ok := operation.ParseID(strings.TrimSpace(c.Header.Get("Amz-Sdk-Invocation-Id")))
	if !ok {
		return id, 0
	}
	half := id[8:]
	binary.LittleEndian.PutUint64(half, binary.LittleEndian.Uint64(half)^xxhash.Sum64(c.Body))
	for part := range strings.SplitSeq(c.Header.Get("Amz-Sdk-Request"), ";") {
		if n, ok := strings.CutPrefix(strings.TrimSpace(part), "attempt="); ok {
			if n, err := strconv.ParseUint(n, 10, 16); err == nil {
				return id, uint16(n)
			}
		}
	}
	return id, 0
}

// takeKey sets the put's data key if the stream is encrypted. All attempts use
// this key. That is safe because the metadata keeps a retired key a day longer
// than its records.
func takeKey(c *operation.Call, p *put, m *metadata.View, v *metadata.Stream, account string) *kinesis.Error {
	if v.DataKey == 0 {
		return nil
	}
	key, err := c.OpenKey(c.Context, m, v, v.FindDataKey(v.DataKey))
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
