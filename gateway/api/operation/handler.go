package operation

import (
	"encoding/json"
	"fmt"

	"shardstream/gateway/kinesis"
)

// Handler runs one operation. It reads c.Body and writes the answer to c.Out.
type Handler func(c *Call) *kinesis.Error

type Table map[kinesis.Op]Handler

// Decode decodes a call's body, authorizes the call, and validates the input.
func Decode[In any](c *Call) (*In, *kinesis.Error) {
	return DecodeWith[In](c, kinesis.Validate)
}

// DecodeWith is like Decode, but checks the input's constraints with validate.
func DecodeWith[In any](c *Call, validate func(in any) *kinesis.Error) (*In, *kinesis.Error) {
	in, failure := kinesis.Decode(c.Op, c.Format, c.Body)
	c.audited.input = in
	if failure := c.authorizeInput(in, failure); failure != nil {
		return nil, failure
	}
	if failure := validate(in); failure != nil {
		return nil, failure
	}
	return in.(*In), nil
}

// Typed returns a handler that decodes the input, applies the call rate, calls
// f, and encodes the output. If f returns a nil output, the answer is empty.
func Typed[In, Out any](f func(*Call, *In) (*Out, *kinesis.Error)) Handler {
	return func(c *Call) *kinesis.Error {
		in, failure := Decode[In](c)
		if failure != nil {
			return failure
		}
		if failure := c.countCall(in); failure != nil {
			return failure
		}
		if failure := c.meetFaults(in); failure != nil {
			return failure
		}
		out, failure := f(c, in)
		if failure != nil {
			return failure
		}
		if out != nil {
			c.Out = kinesis.AppendOutput(c.Out[:0], c.Format, out)
		}
		return nil
	}
}

// WithExtraField writes a JSON response that has a field which AWS's model lacks, and returns nil for the handler to return.
// For a request in CBOR, it returns the output as it is.
func WithExtraField[Out any](c *Call, out *Out, field string, value any) *Out {
	if c.Format != kinesis.JSON {
		return out
	}
	encoded, _ := json.Marshal(value) // can't fail for the callers' types
	object := kinesis.AppendOutput(c.Out[:0], kinesis.JSON, out)
	c.Out = fmt.Appendf(object[:len(object)-1], `,%q:%s}`, field, encoded)
	return nil
}

// Empty is the output type of operations whose answer has no body.
type Empty struct{}

// PageSize returns how many items a page has if the request asks for a number, which may be nil.
func PageSize(asked *int32, most int) int {
	if asked == nil {
		return most
	}
	return min(int(*asked), most)
}
