package input

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"unicode/utf8"

	"shardstream/internal/jsonscan"
	"shardstream/internal/payload"
	"shardstream/internal/text"
	"shardstream/stream"
)

// maxEnvelope has room for a record of 10 MiB in which every byte is escaped as \u0000.
const maxEnvelope = 64 << 20

// An envelope is the JSON object around an exported record. Its slices hold JSON values as written, or nil.
//
// The field "data" has two released encodings. It is text beside "shardId" (tail, search, the console) or "recordId"
// (queues), and base64 beside "shard" (cluster salvage).
type envelope struct {
	key, data, dataBase64, stream []byte
	isText, isSalvaged, wasGzip   bool
	hasArrival                    bool
}

func parseEnvelope(object []byte) (e envelope) {
	for name, value := range jsonscan.Members(object) {
		switch string(jsonscan.Text(name)) {
		case "partitionKey":
			e.key = value
		case "data":
			e.data = value
		case "dataBase64":
			e.dataBase64 = value
		case "stream":
			e.stream = value
		case "shardId", "recordId":
			e.isText = true
		case "shard":
			e.isSalvaged = true
		case "gzip":
			e.wasGzip = string(value) == "true"
		case "arrival":
			e.hasArrival = true
		}
	}
	return e
}

// decode returns the record's data in new memory.
func (e envelope) decode() ([]byte, error) {
	switch {
	case e.key != nil && !jsonscan.IsString(e.key):
		return nil, errors.New(`the field "partitionKey" is not a string`)
	case e.data == nil && e.dataBase64 == nil:
		return nil, errors.New(`not an exported record, because it has no field "data" or "dataBase64": export with --json`)
	case e.data != nil && e.dataBase64 != nil:
		return nil, errors.New(`the record has both "data" and "dataBase64": remove one of these fields`)
	case e.dataBase64 != nil:
		return decodeBase64("dataBase64", e.dataBase64)
	case e.isText == e.isSalvaged:
		return nil, errors.New(`the field "data" could be text or base64: keep either "shardId" (text) or "shard" (base64) from the export`)
	case e.isSalvaged:
		return decodeBase64("data", e.data)
	case !jsonscan.IsString(e.data):
		return nil, errors.New(`the field "data" is not a string`)
	}
	return bytes.Clone(jsonscan.Text(e.data)), nil
}

func decodeBase64(field string, value []byte) ([]byte, error) {
	data, err := base64.StdEncoding.AppendDecode([]byte{}, jsonscan.Text(value)) // the SDK rejects nil data
	if err != nil || !jsonscan.IsString(value) {
		return nil, fmt.Errorf("the field %q is not a base64 string", field)
	}
	return data, nil
}

// warnOfExport warns if the first record of a file in another format is an envelope.
func (f *file) warnOfExport(at LineRange, data []byte) {
	if f.hasRecord || f.Format == Lines || f.Format == CSV {
		return
	}
	e := parseEnvelope(jsonscan.Trim(data))
	if _, err := e.decode(); err == nil && e.hasArrival {
		f.warn(at, "this looks like an export, but each whole JSON object becomes a record; "+
			"--format export restores the original partition keys and data")
	}
}

// acceptExported yields the record inside an envelope.
func (f *file) acceptExported(at LineRange, object []byte) error {
	if err := f.checkEnvelope(object); err != nil {
		return f.refuse(at, err)
	}
	e := parseEnvelope(object)
	data, err := e.decode()
	if err != nil {
		return f.refuse(at, err)
	}
	selected, err := f.selectStream(at, string(jsonscan.Text(e.stream)))
	if !selected {
		return err
	}
	if e.wasGzip {
		f.warn(at, "the export has decompressed this record, so put compresses it again, and the gzip bytes may differ; "+
			"tail --json without conditions exports the stored bytes")
		data = f.compress(data)
	}
	if len(data) > f.Limit {
		return f.send(Record{LineRange: at, Err: fmt.Errorf(
			"longer than the stream's record limit of %s: 'shardstream stream record-size' changes the limit", text.Bytes(f.Limit))})
	}
	if len(data) == 0 {
		f.Counts.Empty.Add(1)
	}
	key := f.exportedKey(at, jsonscan.Text(e.key), data)
	f.warnOfAggregate(at, key, data)
	f.accepted++
	return f.send(Record{LineRange: at, Data: data, Key: key})
}

// checkEnvelope fails unless object is intact JSON. It guesses no encoding, because a wrong guess would change the data.
func (f *file) checkEnvelope(object []byte) error {
	isJSON := jsonscan.Valid(object)
	switch {
	case len(object) > maxEnvelope:
		return fmt.Errorf("longer than the limit of %s for an exported record", text.Bytes(maxEnvelope))
	case !isJSON && isIncomplete(bytes.TrimSpace(object)):
		return errors.New("the export is truncated in the middle of this record")
	case !isJSON:
		return errors.New("not JSON: the line is corrupt, or was exported without --json")
	case !utf8.Valid(object) || f.isUTF16 && bytes.ContainsRune(object, utf8.RuneError):
		return errors.New("the export was converted to another encoding, which can change the data: use the original UTF-8 file")
	}
	return nil
}

// selectStream reports whether the records of a source stream are wanted. A salvage writes all streams into one file,
// and their records must not be mixed by accident. Other exports name no stream.
func (f *file) selectStream(at LineRange, name string) (bool, error) {
	f.firstStream = cmp.Or(f.firstStream, name)
	switch {
	case f.SourceStream != "" && name == "":
		return false, fmt.Errorf("%s: the record names no stream: --source-stream is only for the file of 'cluster salvage'", at)
	case f.SourceStream != "" && name != f.SourceStream:
		f.Counts.LeftOut.Add(1)
		f.warn(at, "left out the records of other streams, such as %.128q", name)
		return false, nil
	case f.SourceStream == "" && name != "" && name != f.firstStream:
		return false, fmt.Errorf("%s: the input has records of the streams %.128q and %.128q: choose one with --source-stream",
			at, f.firstStream, name)
	}
	return true, nil
}

// exportedKey returns the original partition key, or a hash if the stream would reject that key.
func (f *file) exportedKey(at LineRange, key, data []byte) string {
	switch {
	case len(key) == 0 && !f.Keys.Optional:
		f.Counts.WithoutKey.Add(1)
		f.warn(at, "the record has no partition key, so the key is a hash of its data")
		return hashName(data)
	case utf8.RuneCount(key) > maxPartitionKey:
		f.warn(at, "the partition key has more than %d characters, so put replaces it with its hash", maxPartitionKey)
		return hashName(key)
	}
	return string(key)
}

// warnOfAggregate warns of an aggregate whose user records may belong to other shards. The KPL routes an aggregate
// by an explicit hash key, which readers never see.
func (f *file) warnOfAggregate(at LineRange, key string, data []byte) {
	if !payload.LooksAggregated(data) {
		return
	}
	for _, part := range payload.Open(stream.Record{PartitionKey: []byte(key), Data: data}).Parts {
		if string(part.PartitionKey) != key {
			f.warn(at, "this KPL aggregate goes to the shard of its outer partition key, and the KCL drops user records "+
				"that belong to other shards; if the stream has several shards, export with search or tail --deaggregate")
			return
		}
	}
}

func (f *file) compress(data []byte) []byte {
	var b bytes.Buffer
	if f.gzip == nil {
		f.gzip = gzip.NewWriter(&b)
	}
	f.gzip.Reset(&b)
	_, _ = f.gzip.Write(data) // a Buffer does not fail
	_ = f.gzip.Close()
	return b.Bytes()
}
