package input

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"

	"shardstream/internal/jsonscan"
	"shardstream/internal/payload"
)

// An envelope is the JSON object around an exported record. Its slices hold JSON values as written, or nil.
//
// The field "data" has two released encodings. It is text beside "shardId" (tail, search, the console) or "recordId"
// (queues), and base64 beside "shard" (cluster salvage).
type envelope struct {
	key, data, dataBase64, stream []byte
	isText, isSalvaged, wasGzip   bool
	isResent                      bool // see payload.IsResent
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
		case "resent":
			e.isResent = string(value) == "true"
		}
	}
	return e
}

// decode returns the record's data in new memory.
func (e envelope) decode() ([]byte, error) {
	switch {
	case e.key != nil && !jsonscan.IsString(e.key):
		return nil, errors.New(`the field "partitionKey" is not a string`)
	case (e.data == nil) == (e.dataBase64 == nil):
		return nil, errors.New(`not an exported record, which has either the field "data" or "dataBase64": export with --json`)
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
	data, err := base64.StdEncoding.AppendDecode(nil, jsonscan.Text(value))
	if err != nil || !jsonscan.IsString(value) {
		return nil, fmt.Errorf("the field %q is not a base64 string", field)
	}
	return data, nil
}

// isExported reports whether a JSON object is an envelope.
func isExported(object []byte) bool {
	// Every envelope has the field "arrival". Searching for its end, which begins with a rare letter, is far cheaper than
	// parsing.
	if !bytes.Contains(object, []byte(`val"`)) || !jsonscan.Valid(object) {
		return false
	}
	_, err := parseEnvelope(object).decode()
	return err == nil && jsonscan.Member(object, "arrival") != nil
}

// acceptExported yields the record inside an envelope.
func (f *file) acceptExported(at LineRange, object []byte) error {
	e := parseEnvelope(object)
	data, err := e.decode()
	if err != nil {
		return f.refuse(at, err)
	}
	selected, err := f.selectStream(at, string(jsonscan.Text(e.stream)))
	if !selected {
		return err
	}
	// An aggregate is a record in which the Kinesis Producer Library (KPL) packs several user records. The KPL has sent these
	// user records again, so this copy would duplicate them.
	if e.isResent {
		f.LeftOut.Add(1)
		f.warn(at, "left out aggregates that the KPL has sent again after a reshard")
		return nil
	}
	if e.wasGzip {
		data = payload.Gzip(data)
	}
	for part := range payload.Routable(payload.Stored{Key: jsonscan.Text(e.key), Data: data}).Parts {
		if err := f.acceptPart(at, part); err != nil {
			return err
		}
	}
	return nil
}

func (f *file) acceptPart(at LineRange, r payload.UserRecord) error {
	if len(r.Data) > f.Limit {
		return f.refuseLong(at)
	}
	key := validKey(r.Key)
	if key == "" && !f.Keys.Optional {
		key = hashName(r.Data)
	}
	return f.send(Record{LineRange: at, Data: r.Data, Key: key})
}

// selectStream reports whether the records of a source stream are wanted. A salvage writes all streams into one file,
// and their records must not be mixed by accident. Other exports name no stream.
func (f *file) selectStream(at LineRange, name string) (bool, error) {
	f.firstStream = cmp.Or(f.firstStream, name)
	switch {
	case f.SourceStream != "" && name == "":
		return false, fmt.Errorf("%s: the record names no stream: --source-stream is only for the file of 'cluster salvage'", at)
	case f.SourceStream != "" && name != f.SourceStream:
		f.LeftOut.Add(1)
		f.warn(at, "left out the records of other streams, such as %.128q", name)
		return false, nil
	case f.SourceStream == "" && name != "" && name != f.firstStream:
		return false, fmt.Errorf("%s: the input has records of the streams %.128q and %.128q: choose one with --source-stream",
			at, f.firstStream, name)
	}
	return true, nil
}
