// Package records implements the operations that store and read records. It uses these terms:
//   - A call is what an application asks of its SDK. The SDK makes one or more attempts, which share an invocation id.
//   - A put is one attempt at the gateway. It sends its records to the shard leaders in one or more rounds.
//   - A put is first parsed by a fast scanner, which leaves the data encoded. If that fails, the exact decoder parses the body
//     again, and produces AWS's errors.
//   - In an AUTO stream, the gateway chooses the shards instead of the partition keys.
//   - A recovery brings an offline shard back, and can lose its newest records. New records then reuse their offsets.
//   - A mirrored shard has copies of a source's records, with the source's sequence numbers. After its promotion, it takes puts.
//
// Labels such as I22 name invariants. I19: an acknowledgement covers exactly the records that the gateway sent. I21: a shard that
// was split or merged has a final offset. I22: a put that can be recognised as a retry is stored only once.
package records

import (
	"cmp"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: PutRecords stores up to 500 records, with up to 10 MiB of data and
// partition keys. Each record goes to the open shard for its ExplicitHashKey,
// or for the MD5 of its partition key. Records for one shard keep the request's
// order.
//   - The status is 200 even if records fail, except in an outage (see
//     batchFailure). Results are in the request's order. A stored record has
//     SequenceNumber and ShardId; a failed record has ErrorCode and
//     ErrorMessage. FailedRecordCount is present even if it is 0.
//   - ErrorCode is ProvisionedThroughputExceededException or InternalFailure.
//     If the broker's disk is almost full or the shard does not serve, ErrorMessage says so.
//   - A shard at its limits stores the leading records that fit and fails all
//     later records, which preserves their order.
//   - A hash key of 2^128 or more, or a record over the stream's limit, fails
//     the whole request.
//   - A CREATING stream counts as missing.

func putRecords(c *operation.Call, s *shared) *kinesis.Error {
	p := puts.Get().(*put)
	p.shared = s
	defer p.recycle()
	if p.scan.ScanPutRecords(c.Format, c.Body) {
		p.fromScan()
		failure := putAll(c, p, p.scan.StreamName, p.scan.StreamARN, "")
		switch {
		case failure == undecoded:
		case failure == nil, p.failed > 0: // decoding each failed batch again would add load during an outage
			return failure
		default:
			return exactFailure[kinesis.PutRecordsInput](c, failure)
		}
	}
	// Fall back to the exact decoder, which has AWS's error texts and knows DryRun.
	in, failure := decodePut[kinesis.PutRecordsInput](c)
	if failure != nil {
		return failure
	}
	c.DryRun = operation.Deref(in.DryRun)
	p.records = p.records[:0]
	for i := range in.Records {
		r := &in.Records[i]
		p.add(operation.Deref(r.PartitionKey), r.ExplicitHashKey, r.Data)
	}
	return putAll(c, p, operation.Deref(in.StreamName), operation.Deref(in.StreamARN), "")
}

// undecoded signals that the scanned data does not decode, so the exact decoder
// must read the body. A client sees this error only if the second pass returns
// it too, because the stream has just stopped being AUTO.
var undecoded = kinesis.InternalFailure()

// putAll stores the records and writes the answer. ordering is a SequenceNumberForOrdering,
// or empty. It returns undecoded, with nothing stored, if the scanned data of a record cannot
// be decoded.
func putAll(c *operation.Call, p *put, name, arn, ordering string) *kinesis.Error {
	if denied := c.AuthorizeStream(name, arn); denied != nil {
		return denied
	}
	a, failure := address.OfStream(name, arn)
	if failure != nil {
		return failure
	}
	c.MeetLatency(a.Name)
	p.invocation, p.attempt = InvocationOf(c)
	m, v, account, failure := putTarget(c, a, p.largest())
	// A retry must know whether the stream has just become AUTO, which only an on-demand stream can.
	if failure == nil && p.attempt > 1 && v.Mode == pb.StreamMode_STREAM_MODE_ON_DEMAND {
		refresh(c)
		m, v, account, failure = putTarget(c, a, p.largest())
	}
	if failure != nil {
		return failure
	}
	p.auto = v.AutoDistribution
	if !p.auto && p.lacksKey() {
		return undecoded // decodePut checks up-to-date metadata, and has the error text
	}
	if ordering != "" {
		if p.auto {
			return kinesis.AutoHasNoOrder()
		}
		if failure := mayOrder(c, m, v, account, ordering); failure != nil {
			return failure
		}
	}
	if failure := p.prepare(c.Op, v); failure != nil {
		return failure
	}
	if failure := c.ChargePut(v.Name, p.bytes); failure != nil {
		return failure
	}
	if c.DryRun { // as on AWS, a dry run does not ask the key service
		return kinesis.DryRunPassed(c.Op)
	}
	if failure := takeKey(c, p, m, v, account); failure != nil {
		return failure
	}
	if !store(c, p, m, v, account) {
		return undecoded
	}
	switch {
	case p.overtaken:
		return operation.Overtaken
	case p.loseResponse():
		return kinesis.InternalFailure()
	case c.Op == kinesis.PutRecords:
		if failure := p.batchFailure(); failure != nil {
			return failure
		}
		if now := c.Metacache.Load().Stream(v.Id); mayBeFromKPL(c) && now != nil {
			p.reportMisplaced(now)
		}
		results, encryption := p.results, p.encryptionType()
		if p.failed == 0 && c.WantsOrderedPuts() && c.Header.Get("Prefer") == "return=minimal" {
			results, encryption = nil, "" // see kinesis.OrderedPutsHeader
		}
		c.Out = kinesis.AppendPutRecordsOutput(c.Out[:0], c.Format, results, encryption)
	case p.failed > 0:
		return p.failure
	default:
		c.Out = kinesis.AppendPutRecordOutput(c.Out[:0], c.Format, p.results[0].Sequence, p.encryptionType())
	}
	return nil
}

// batchFailure returns the error that replaces the results of a PutRecords, or nil.
//
// SDKs retry a failed call, and leaders deduplicate that retry (I22), but no SDK retries failed records.
// A call with a stored record keeps its results, so that an offline shard does not block the other shards.
// So does a call that was only throttled, because producers must see that error to slow down.
func (p *put) batchFailure() *kinesis.Error {
	if p.stored > 0 {
		return nil
	}
	for _, result := range p.results {
		if result.ErrorCode == kinesis.CodeInternalFailure {
			failure := kinesis.ServiceUnavailable()
			failure.Message = result.ErrorMessage
			return failure
		}
	}
	return nil
}

// decodePut decodes a put with the exact decoder. A missing partition key violates a constraint,
// unless the request names an AUTO stream.
func decodePut[In any](c *operation.Call) (*In, *kinesis.Error) {
	return operation.DecodeWith[In](c, func(in any) *kinesis.Error {
		keyed := kinesis.Validate(in)
		if keyed == nil {
			return nil
		}
		keyless := kinesis.ValidateKeyless(in)
		if keyless != nil && keyless.Message == keyed.Message {
			return keyed
		}
		auto, failure := namesAuto(c, in)
		if auto {
			return keyless
		}
		return cmp.Or(failure, keyed)
	})
}

// namesAuto reports whether a put's input names an AUTO stream. Before it returns false for a valid
// address, it checks up-to-date metadata.
func namesAuto(c *operation.Call, in any) (bool, *kinesis.Error) {
	var name, arn *string
	switch in := in.(type) {
	case *kinesis.PutRecordInput:
		name, arn = in.StreamName, in.StreamARN
	case *kinesis.PutRecordsInput:
		name, arn = in.StreamName, in.StreamARN
	}
	a, invalid := address.OfStream(operation.Deref(name), operation.Deref(arn))
	if invalid != nil {
		return false, nil
	}
	for _, view := range []func() (*metadata.View, *kinesis.Error){c.Cached, c.Linearizable} {
		m, failure := view()
		if failure != nil {
			return false, failure
		}
		if v, _ := a.Find(m); v != nil && v.AutoDistribution {
			return true, nil
		}
	}
	return false, nil
}

// exactFailure returns the exact decoder's error if there is one, and failure
// otherwise. AWS reports invalid base64 before a missing stream, but the fast
// path checks base64 last.
func exactFailure[In any](c *operation.Call, failure *kinesis.Error) *kinesis.Error {
	if _, exact := decodePut[In](c); exact != nil {
		return exact
	}
	return failure
}

// Behaviour: PutRecord stores one record as PutRecords does, but a failure
// fails the whole request.
//
// SequenceNumberForOrdering asks for a greater sequence number. Numbers always
// increase within a shard, so the gateway only validates the argument. Any
// well-formed number that is not from the future is valid, even from another
// shard.

func putRecord(c *operation.Call, s *shared) *kinesis.Error {
	p := puts.Get().(*put)
	p.shared = s
	defer p.recycle()
	if p.scan.ScanPutRecord(c.Format, c.Body) {
		p.fromScan()
		failure := putAll(c, p, p.scan.StreamName, p.scan.StreamARN, p.scan.SequenceNumberForOrdering)
		if failure == nil {
			return nil
		}
		if failure != undecoded {
			return exactFailure[kinesis.PutRecordInput](c, failure)
		}
	}
	in, failure := decodePut[kinesis.PutRecordInput](c)
	if failure != nil {
		return failure
	}
	c.DryRun = operation.Deref(in.DryRun)
	p.records = p.records[:0]
	p.add(operation.Deref(in.PartitionKey), in.ExplicitHashKey, in.Data)
	return putAll(c, p, operation.Deref(in.StreamName), operation.Deref(in.StreamARN), operation.Deref(in.SequenceNumberForOrdering))
}

// maxShortSequence is the number of decimal digits of 2^129, the limit of
// version 0's layout. Longer numbers use the later layout of 47 hexadecimal
// digits.
const maxShortSequence = 39

// mayOrder validates a SequenceNumberForOrdering. It refuses a malformed
// number, and version 0 in the long layout. It also refuses a future arrival
// time, unless the number's shard has a record from that time or later.
func mayOrder(c *operation.Call, m *metadata.View, v *metadata.Stream, account, number string) *kinesis.Error {
	invalid := kinesis.InvalidOrderingSequence(number, v.Name, account)
	n, err := stream.ParseSequence(number)
	if err != nil || (n.Version == 0 && len(number) > maxShortSequence) {
		return invalid
	}
	if n.Arrival <= c.Clock.LatestMs()/1000 {
		return nil
	}
	s := v.Shard(n.Shard)
	if n.Version != 2 || s == nil || !metadata.IsListed(s) || !metadata.MayBeCreatedAt(v.Stream, s, n.Created) {
		return invalid
	}
	there, failure := hasRecordFrom(c, leaders.Target{Metadata: m, Stream: v, Shard: s, Account: account}, n.Arrival*1000)
	if failure == nil && !there {
		failure = invalid
	}
	return failure
}

// shared is the state that all puts of a gateway share.
type shared struct {
	retries   closedRetries
	balances  balances
	attempts  attempts
	gatherers gatherers
}

func Operations() operation.Table {
	s := new(shared)
	return operation.Table{
		kinesis.GetRecords:       getRecords,
		kinesis.GetShardIterator: operation.Typed(getShardIterator),
		kinesis.PutRecord:        func(c *operation.Call) *kinesis.Error { return putRecord(c, s) },
		kinesis.PutRecords:       func(c *operation.Call) *kinesis.Error { return putRecords(c, s) },
	}
}
