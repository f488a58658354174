package kinesis

import (
	"bytes"
	"reflect"
	"slices"
	"strconv"

	"github.com/segmentio/asm/base64"

	"shardstream/stream"
)

// PutResult is the result of one record of a PutRecord or PutRecords.
type PutResult struct {
	Sequence stream.SequenceNumber // valid only if the record was stored
	// ErrorCode and ErrorMessage are empty if the record was stored.
	ErrorCode, ErrorMessage string
}

// RecordRun holds consecutive records of one shard for an answer: those records of the
// batches whose offsets are in [From, To).
type RecordRun struct {
	Shard    uint32         // number of the shard
	Created  int64          // creation time of the shard, epoch seconds
	Batches  []stream.Batch // decrypted
	From, To stream.Offset
	// MarksExplicitHash adds ExplicitHashField to the JSON of each record that was routed by an explicit hash key.
	MarksExplicitHash bool

	omitData bool // appendJSON leaves each record's Data empty
}

type GetRecordsResponse struct {
	RecordRun
	NextShardIterator  string // "" at the end of a closed shard
	MillisBehindLatest int64
	ChildShards        []ChildShard // nil if the answer has no such member
	Trim               *Trim        // nil if the response has no such field
}

type SubscribeEvent struct {
	RecordRun
	ContinuationSequenceNumber string // "" in the last event of a closed shard
	MillisBehindLatest         int64
	ChildShards                []ChildShard // nil if the event has no such member
}

// AppendPutRecordOutput appends the answer to a PutRecord whose record was stored. If
// encryptionType is empty, the answer has no such member.
func AppendPutRecordOutput(dst []byte, f Format, sequence stream.SequenceNumber, encryptionType string) []byte {
	var w sequenceWriter
	if f == CBOR {
		if encryptionType == "" {
			dst = appendCBORHead(dst, cborMap, 2)
		} else {
			dst = appendCBORHead(dst, cborMap, 3)
			dst = appendCBORString(append(dst, cborKeyEncryptionType...), encryptionType)
		}
		return w.appendCBORPut(dst, sequence)
	}
	dst = append(dst, '{')
	if encryptionType != "" {
		dst = append(appendJSONString(append(dst, `"EncryptionType":`...), encryptionType), ',')
	}
	return append(w.appendJSONPut(dst, sequence), '}')
}

// AppendPutRecordsOutput appends the answer to a PutRecords, with one result for each
// record. If encryptionType is empty, the answer has no such member.
func AppendPutRecordsOutput(dst []byte, f Format, results []PutResult, encryptionType string) []byte {
	failed := uint64(0)
	for i := range results {
		if results[i].ErrorCode != "" {
			failed++
		}
	}
	dst = slices.Grow(dst, 64+len(results)*(jsonPutSize+3))
	var w sequenceWriter
	if f == CBOR {
		if encryptionType == "" {
			dst = appendCBORHead(dst, cborMap, 2)
		} else {
			dst = appendCBORHead(dst, cborMap, 3)
			dst = appendCBORString(append(dst, cborKeyEncryptionType...), encryptionType)
		}
		dst = appendCBORHead(appendCBORString(dst, "FailedRecordCount"), cborUint, failed)
		dst = appendCBORHead(appendCBORString(dst, "Records"), cborArray, uint64(len(results)))
		for i := range results {
			r := &results[i]
			dst = appendCBORHead(dst, cborMap, 2)
			if r.ErrorCode == "" {
				dst = w.appendCBORPut(dst, r.Sequence)
				continue
			}
			dst = appendCBORString(appendCBORString(dst, "ErrorCode"), r.ErrorCode)
			dst = appendCBORString(appendCBORString(dst, "ErrorMessage"), r.ErrorMessage)
		}
		return dst
	}
	dst = append(dst, '{')
	if encryptionType != "" {
		dst = append(appendJSONString(append(dst, `"EncryptionType":`...), encryptionType), ',')
	}
	dst = append(dst, `"FailedRecordCount":`...)
	dst = append(strconv.AppendUint(dst, failed, 10), `,"Records":[`...)
	for i := range results {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, '{')
		if r := &results[i]; r.ErrorCode == "" {
			dst = w.appendJSONPut(dst, r.Sequence)
		} else {
			dst = appendJSONString(append(dst, `"ErrorCode":`...), r.ErrorCode)
			dst = appendJSONString(append(dst, `,"ErrorMessage":`...), r.ErrorMessage)
		}
		dst = append(dst, '}')
	}
	return append(dst, ']', '}')
}

// These constants are the fixed text of a stored record's JSON result, and its total size in bytes.
const (
	jsonPutSequence = `"SequenceNumber":"`
	jsonPutShard    = `","ShardId":"shardId-`
	jsonPutSize     = len(jsonPutSequence) + sequenceDigits + len(jsonPutShard) + shardDigits + 1
)

func (w *sequenceWriter) appendJSONPut(dst []byte, n stream.SequenceNumber) []byte {
	dst = w.append(append(dst, jsonPutSequence...), n)
	return append(appendShardDigits(append(dst, jsonPutShard...), n.Shard), '"')
}

func (w *sequenceWriter) appendCBORPut(dst []byte, n stream.SequenceNumber) []byte {
	dst = w.append(append(dst, cborKeySequenceNumber...), n)
	return appendShardDigits(append(dst, cborKeyShardID...), n.Shard)
}

// These are encoded CBOR map keys. The last two include the start of their value.
var (
	cborKeyEncryptionType = appendCBORString(nil, "EncryptionType")
	cborKeyArrival        = appendCBORString(nil, "ApproximateArrivalTimestamp")
	cborKeyData           = appendCBORString(nil, "Data")
	cborKeyPartitionKey   = appendCBORString(nil, "PartitionKey")
	cborKeySequenceNumber = appendCBORHead(appendCBORString(nil, "SequenceNumber"), cborText, sequenceDigits)
	cborKeyShardID        = append(appendCBORHead(appendCBORString(nil, "ShardId"), cborText, uint64(len("shardId-"))+shardDigits), "shardId-"...)
)

func AppendGetRecordsOutput(dst []byte, f Format, a *GetRecordsResponse) []byte {
	if f == CBOR {
		members := uint64(2)
		for _, there := range [...]bool{a.NextShardIterator != "", a.ChildShards != nil} {
			if there {
				members++
			}
		}
		dst = appendCBORHead(dst, cborMap, members)
		if a.ChildShards != nil {
			dst = appendCBORValue(appendCBORString(dst, "ChildShards"), shapeChildShardList, reflect.ValueOf(a.ChildShards))
		}
		dst = appendCBORInt(appendCBORString(dst, "MillisBehindLatest"), a.MillisBehindLatest)
		if a.NextShardIterator != "" {
			dst = appendCBORString(appendCBORString(dst, "NextShardIterator"), a.NextShardIterator)
		}
		return a.appendCBOR(appendCBORString(dst, "Records"))
	}
	dst = append(dst, '{')
	dst = appendJSONPosition(dst, a.ChildShards, a.MillisBehindLatest)
	if a.NextShardIterator != "" {
		dst = append(appendJSONString(append(dst, `"NextShardIterator":`...), a.NextShardIterator), ',')
	}
	if a.Trim != nil {
		dst = a.Trim.appendJSON(dst)
	}
	return append(a.appendJSON(append(dst, `"Records":`...)), '}')
}

// AppendSubscribeEvent appends the payload of an event. It is always JSON, even if the
// request was CBOR.
func AppendSubscribeEvent(dst []byte, e *SubscribeEvent) []byte {
	dst = appendJSONPosition(append(dst, '{'), e.ChildShards, e.MillisBehindLatest)
	if e.ContinuationSequenceNumber != "" {
		dst = append(appendJSONString(append(dst, `"ContinuationSequenceNumber":`...), e.ContinuationSequenceNumber), ',')
	}
	return append(e.appendJSON(append(dst, `"Records":`...)), '}')
}

// SplitSubscribeEvent returns the payload of an event with exactly one record, in three parts: the JSON before the record's data,
// the data itself, and the JSON after it. The caller must encode the data in base64.
func SplitSubscribeEvent(e SubscribeEvent) (before, data, after []byte) {
	e.records(func(_ stream.Offset, _ stream.Batch, r stream.Record) { data = r.Data })
	e.omitData = true
	text := AppendSubscribeEvent(nil, &e)
	dataAt := bytes.Index(text, []byte(jsonDataField)) + len(jsonDataField)
	return text[:dataAt], data, text[dataAt:]
}

func appendJSONPosition(dst []byte, children []ChildShard, behind int64) []byte {
	if children != nil {
		dst = append(dst, `"ChildShards":`...)
		dst = append(appendJSONValue(dst, shapeChildShardList, reflect.ValueOf(children)), ',')
	}
	dst = strconv.AppendInt(append(dst, `"MillisBehindLatest":`...), behind, 10)
	return append(dst, ',')
}

func (a *RecordRun) records(each func(o stream.Offset, b stream.Batch, r stream.Record)) {
	for _, b := range a.Batches {
		if b.End() <= a.From || b.Base() >= a.To {
			continue
		}
		for o, r := range b.Records() {
			if o >= a.From && o < a.To {
				each(o, b, r)
			}
		}
	}
}

// size returns the number of records, and the bytes of their data and keys. It reads only the header of
// a batch that belongs to the run as a whole, because each record would cost a cache miss.
func (a *RecordRun) size() (count, size int) {
	for _, b := range a.Batches {
		if a.From <= b.Base() && b.End() <= a.To {
			count, size = count+b.Count(), size+b.DataBytes()
			continue
		}
		for o, r := range b.Records() {
			if o >= a.From && o < a.To {
				count, size = count+1, size+len(r.Data)+len(r.PartitionKey)
			}
		}
	}
	return count, size
}

// recordOverhead is the approximate size in bytes of a record in an answer, without its data and key.
const recordOverhead = 200

// jsonDataField precedes a record's data. In a record's JSON it comes before any text that the producer has chosen, so
// SplitSubscribeEvent can search for its first occurrence.
const jsonDataField = `,"Data":"`

func (a *RecordRun) appendJSON(dst []byte) []byte {
	if !a.omitData {
		count, size := a.size()
		dst = slices.Grow(dst, count*recordOverhead+size+size/3)
	}
	dst = append(dst, '[')
	var w sequenceWriter
	var opening []byte // the text before the data, which records with the same arrival share
	var arrival int64
	a.records(func(o stream.Offset, b stream.Batch, r stream.Record) {
		if opening != nil {
			dst = append(dst, ',')
		}
		origin := b.Origin(o)
		if from := len(dst); opening == nil || arrival != origin.ArrivalMs {
			dst = appendSeconds(append(dst, `{"ApproximateArrivalTimestamp":`...), Timestamp(origin.ArrivalMs))
			dst = append(dst, jsonDataField...)
			opening, arrival = dst[from:], origin.ArrivalMs
		} else {
			dst = append(dst, opening...)
		}
		if !a.omitData {
			dst = AppendBase64(dst, r.Data)
		}
		dst = append(dst, '"')
		if b.DataKey() != 0 {
			dst = append(dst, `,"EncryptionType":"`+EncryptionTypeKMS+`"`...)
		}
		if len(r.PartitionKey) > 0 {
			dst = appendJSONString(append(dst, `,"PartitionKey":`...), r.PartitionKey)
		}
		if a.MarksExplicitHash && r.ExplicitHash {
			dst = append(dst, `,"`+ExplicitHashField+`":true`...)
		}
		dst = w.append(append(dst, `,"SequenceNumber":"`...), origin.Sequence(a.Shard, a.Created))
		dst = append(dst, '"', '}')
	})
	return append(dst, ']')
}

func (a *RecordRun) appendCBOR(dst []byte) []byte {
	count, size := a.size()
	dst = slices.Grow(dst, count*recordOverhead+size)
	dst = appendCBORHead(dst, cborArray, uint64(count))
	var w sequenceWriter
	a.records(func(o stream.Offset, b stream.Batch, r stream.Record) {
		members := uint64(3)
		if len(r.PartitionKey) > 0 {
			members++
		}
		if b.DataKey() != 0 {
			members++
		}
		dst = appendCBORHead(dst, cborMap, members)
		origin := b.Origin(o)
		dst = appendCBORTime(append(dst, cborKeyArrival...), Timestamp(origin.ArrivalMs))
		dst = appendCBORBytes(append(dst, cborKeyData...), r.Data)
		if b.DataKey() != 0 {
			dst = appendCBORString(append(dst, cborKeyEncryptionType...), EncryptionTypeKMS)
		}
		if len(r.PartitionKey) > 0 {
			dst = appendCBORString(append(dst, cborKeyPartitionKey...), r.PartitionKey)
		}
		dst = w.append(append(dst, cborKeySequenceNumber...), origin.Sequence(a.Shard, a.Created))
	})
	return dst
}

// AppendBase64 appends data in standard base64, with vector instructions.
func AppendBase64(dst, data []byte) []byte {
	from, n := len(dst), (len(data)+2)/3*4
	dst = slices.Grow(dst, n)[:from+n]
	base64.StdEncoding.Encode(dst[from:], data)
	return dst
}
