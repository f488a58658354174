package sdk

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"reflect"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/fxamacker/cbor/v2"
)

// This file encodes PutRecords for a gateway. The SDK knows only JSON with base64, which would take most of put's CPU time.

const contentTypeCBOR = "application/x-amz-cbor-1.1"

// These are the major types of CBOR (RFC 8949).
const (
	cborBytes = 2 << 5
	cborText  = 3 << 5
	cborArray = 4 << 5
	cborMap   = 5 << 5
)

// appendPutRecords appends a request of PutRecords in CBOR. Its structure is that of the JSON request: {StreamName or StreamARN,
// Records: [{PartitionKey, Data}]}.
func appendPutRecords(b []byte, p *Put, records []*queued) []byte {
	field := "StreamName"
	if _, arn := p.address(); arn != nil {
		field = "StreamARN"
	}
	b = appendText(appendText(appendHead(b, cborMap, 2), field), p.Stream)
	b = appendHead(appendText(b, "Records"), cborArray, len(records))
	for _, r := range records {
		if r.Key == "" {
			b = appendHead(b, cborMap, 1)
		} else {
			b = appendText(appendText(appendHead(b, cborMap, 2), "PartitionKey"), r.Key)
		}
		b = append(appendHead(appendText(b, "Data"), cborBytes, len(r.Data)), r.Data...)
	}
	return b
}

func appendText(b []byte, s string) []byte { return append(appendHead(b, cborText, len(s)), s...) }

// appendHead appends the type and the length of an item. The first byte has the major type in its upper 3 bits. Its lower 5 bits
// are the length itself if that is below 24, or else say how many bytes of length follow: 24 stands for one, and 26 for four.
func appendHead(b []byte, major byte, length int) []byte {
	const oneByte, fourBytes = 24, 26
	switch {
	case length < oneByte:
		return append(b, major|byte(length))
	case length <= 0xff:
		return append(b, major|oneByte, byte(length))
	}
	return binary.BigEndian.AppendUint32(append(b, major|fourBytes), uint32(length))
}

// withCBOR returns an option that replaces the body of a call, before the SDK signs it.
func withCBOR(body []byte) func(*kinesis.Options) {
	replace := func(ctx context.Context, in middleware.SerializeInput, next middleware.SerializeHandler) (middleware.SerializeOutput, middleware.Metadata, error) {
		request, err := in.Request.(*smithyhttp.Request).SetStream(bytes.NewReader(body))
		if err != nil {
			return middleware.SerializeOutput{}, middleware.Metadata{}, err
		}
		request.Header.Set("Content-Type", contentTypeCBOR)
		request.ContentLength, in.Request = int64(len(body)), request
		return next.HandleSerialize(ctx, in)
	}
	return kinesis.WithAPIOptions(func(stack *middleware.Stack) error {
		return stack.Serialize.Add(middleware.SerializeMiddlewareFunc("RecordsInCBOR", replace), middleware.After)
	})
}

var cborDecoder, _ = cbor.DecOptions{DefaultMapType: reflect.TypeFor[map[string]any]()}.DecMode() // these options are valid

// asJSON returns the body of a response in JSON.
func asJSON(response *http.Response, body []byte) ([]byte, error) {
	if response.Header.Get("Content-Type") != contentTypeCBOR {
		return body, nil
	}
	var value any
	if err := cborDecoder.Unmarshal(body, &value); err != nil {
		return nil, err
	}
	return json.Marshal(value)
}
