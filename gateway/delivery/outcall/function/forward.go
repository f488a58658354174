package function

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"time"
	"unicode/utf16"
	"unicode/utf8"
	"uuid"

	"shardstream/gateway/delivery/outcall"
	"shardstream/internal/dns"
	"shardstream/internal/payload"
	"shardstream/internal/wait"
)

// This file has the protocol kinesis, which puts the records into a stream elsewhere. An aggregate is a record in which the KPL
// has combined several user records, its parts.
//
// Records with the same partition key must keep their order (E4), but PutRecords can fail for any of its records. So a request
// has at most one record of each key, and the next record of that key waits for the response. The destination can still store a
// request long after the gateway has given up on it. That only adds duplicates: the first copies of a key's records are in order.

const (
	maxPutRecords = 500
	// maxPutBytes is the size that every stream takes in one record, and that a slow link carries within
	// the timeout. A larger record gets its own request, so a refusal names it.
	maxPutBytes = 1 << 20
	// lookAhead bounds the memory for an aggregate of very many parts.
	lookAhead   = 10 * maxPutRecords
	putAttempts = 3

	firstPause, longestPause = 50 * time.Millisecond, time.Second
)

// distant is the transport for forwarding. Unlike the connections of dial, its connections are not closed when the link stalls
// for some seconds, which a link between two sites can do.
var distant = outcall.NewTransport(dns.Dialer(10*time.Second), true)

type forwarder struct {
	endpoint
	stream  string
	ordered bool
}

func (c Config) kinesis() *forwarder {
	return &forwarder{
		endpoint{url: outcall.Server(c.URL, "kinesis", c.Region) + "/", timeout: cmp.Or(c.Timeout, otherTimeout), service: "kinesis", region: c.Region, keys: c.Keys},
		c.Stream, !c.Unordered,
	}
}

// part is a record, or a part of an aggregate. Its JSON is an entry of PutRecords.
type part struct {
	PartitionKey string
	Data         []byte

	record          int // the index in Call.Records
	ordered, stored bool
}

func (p *part) size() int { return len(p.PartitionKey) + len(p.Data) }

// parts yields the entries to put. It deaggregates, because the destination's shards can have other key ranges, and the KCL drops
// the parts of an aggregate whose keys lie outside their shard's range. An aggregate with a key that PutRecords would refuse
// stays whole. A record without a key gets its sequence number as the key, and needs no order.
func (f *forwarder) parts(records []Record) iter.Seq[*part] {
	return func(yield func(*part) bool) {
		for i, r := range records {
			stored := payload.Stored{Key: []byte(r.PartitionKey), Data: r.Data}
			content := payload.Open(stored)
			if !validKeys(content) {
				content = payload.Whole(stored)
			}
			for p := range content.Parts {
				if p.Data == nil {
					p.Data = []byte{} // PutRecords refuses null
				}
				key := string(p.Key)
				if !yield(&part{PartitionKey: cmp.Or(key, r.SequenceNumber), Data: p.Data, record: i, ordered: f.ordered && key != ""}) {
					return
				}
			}
		}
	}
}

// validKeys reports whether PutRecords takes the keys of all parts.
func validKeys(content payload.Content) bool {
	for p := range content.Parts {
		// A key has no more UTF-16 units than bytes, so only a long key needs the conversion.
		isTooLong := len(p.Key) > 256 && len(utf16.Encode([]rune(string(p.Key)))) > 256
		if !utf8.Valid(p.Key) || isTooLong {
			return false
		}
	}
	return true
}

// call forwards records. Its timeout starts again with each stored part. Otherwise a long aggregate of
// one key could outlast every call.
func (f *forwarder) call(ctx context.Context, c Call) Result {
	next, stop := iter.Pull(f.parts(c.Records))
	defer stop()
	var pending []*part
	var pause time.Duration
	for deadline := time.Now().Add(f.timeout); ; {
		for len(pending) < lookAhead {
			p, ok := next()
			if !ok {
				break
			}
			pending = append(pending, p)
		}
		if len(pending) == 0 {
			return Result{Outcome: Responded, Status: http.StatusOK}
		}
		r, retry := f.put(ctx, deadline, choose(pending))
		before := len(pending)
		pending = slices.DeleteFunc(pending, func(p *part) bool { return p.stored })
		if len(pending) < before {
			deadline = time.Now().Add(f.timeout)
		}
		if r.Outcome == Responded {
			pause = 0
			continue
		}
		pause = wait.Backoff{First: firstPause, Max: longestPause}.Next(pause)
		if !retry || time.Until(deadline) < 2*pause || wait.For(ctx, pause) != nil {
			r.Done = pending[0].record
			return r
		}
	}
}

// choose returns the parts of the next request. They include the first part.
func choose(pending []*part) (chosen []*part) {
	size, keys := 0, make(map[string]bool)
	for _, p := range pending {
		if p.ordered && keys[p.PartitionKey] {
			continue
		}
		size += p.size()
		isTooLarge := len(chosen) > 0 && size > maxPutBytes
		if len(chosen) == maxPutRecords || isTooLarge {
			break
		}
		chosen = append(chosen, p)
		keys[p.PartitionKey] = true
	}
	return chosen
}

// put calls PutRecords, and marks the stored parts. The outcome is Responded if these are all parts.
// retry means that the destination works, and may take the others after a pause.
func (f *forwarder) put(ctx context.Context, deadline time.Time, parts []*part) (r Result, retry bool) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	a, err := f.send(ctx, parts)
	if err != nil {
		return Result{Problem: "cannot reach the destination", Quote: outcall.Explain(err)}, false
	}
	if code, _ := a.apiError(); a.status != http.StatusOK {
		isRefused := code == "ValidationException" || code == "InvalidArgumentException" || a.status == http.StatusRequestEntityTooLarge
		// An oversized record is alone in its request (see choose), so the refusal is about that record, and counts as a failed
		// attempt. Any other refusal is the destination's problem, and does not count.
		if isRefused && parts[0].size() > maxPutBytes {
			r = a.failure(unhandled)
			r.Problem = fmt.Sprintf("the destination refuses a record of %d bytes", len(parts[0].Data))
			return r, false
		}
		return a.refusal("the destination"), outcall.IsThrottle(a.status, code)
	}
	var out struct {
		Records []struct{ SequenceNumber, ErrorCode, ErrorMessage string }
	}
	if json.Unmarshal(a.body, &out) != nil || len(out.Records) != len(parts) {
		return Result{Problem: "the destination's response is not that of PutRecords: check the function's URL"}, false
	}
	r.Outcome = Responded
	for i, o := range out.Records {
		parts[i].stored = o.SequenceNumber != "" && o.ErrorCode == ""
		if !parts[i].stored && r.Outcome == Responded {
			r = Result{Problem: "the destination has not taken a record", Quote: outcall.Quote(o.ErrorCode, o.ErrorMessage), Status: a.status}
		}
	}
	return r, true
}

// send makes one PutRecords, and retries it after a network error or a server error. Like an SDK, it keeps the invocation id and
// the body, by which a Shardstream destination deduplicates the retry (I22).
func (f *forwarder) send(ctx context.Context, parts []*part) (answer, error) {
	body, _ := json.Marshal(map[string]any{"StreamName": f.stream, "Records": parts}) // strings and bytes always encode
	id := uuid.New().String()
	for attempt := 1; ; attempt++ {
		request, err := f.request(ctx, "", body, http.Header{
			"Content-Type": {"application/x-amz-json-1.1"}, "X-Amz-Target": {"Kinesis_20131202.PutRecords"},
			"Amz-Sdk-Invocation-Id": {id}, "Amz-Sdk-Request": {fmt.Sprintf("attempt=%d; max=%d", attempt, putAttempts)},
		})
		if err != nil {
			return answer{}, err
		}
		var x exchange
		err = x.run(distant, request)
		isFinal := (err == nil && x.status < 500) || attempt == putAttempts
		if isFinal || wait.For(ctx, firstPause) != nil {
			return x.answer, err
		}
	}
}
