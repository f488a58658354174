// Package kinesis has the types, constraints and error texts of the Kinesis Data
// Streams API, and converts between values and JSON or CBOR bodies. It does not know
// HTTP, or which streams exist.
//
// tools/kinesisgen generates the types and a description of each, its shape. Decode,
// Validate and AppendOutput interpret the shapes by reflection. For PutRecord,
// PutRecords and GetRecords there is also fast code without reflection, which allocates
// nothing per record. PutScan, the fast decoder, accepts only bodies that Decode and
// ValidateKeyless accept too, and returns the same values. All other bodies go to Decode and
// Validate, so each error text has one source.
//
// As in AWS's service model, a member is a field of a structure. The headers and fields with Shardstream in their names are
// extensions of the API.
package kinesis

import (
	"reflect"
	"strings"
)

// Op is the name of an operation: the part of the X-Amz-Target header after the dot.
type Op string

// AssociateStreamsWithQueue is an action without an operation. CreateQueue needs it on the stream.
const AssociateStreamsWithQueue Op = "AssociateStreamsWithQueue"

// AssociateStreamsWithChannel is an action without an operation. CreateChannel needs it on the stream.
const AssociateStreamsWithChannel Op = "AssociateStreamsWithChannel"

// IsDelivery reports whether op is one of the seven record operations of queues.
func (op Op) IsDelivery() bool { return strings.Contains(string(op), "QueueRecords") }

// TargetPrefix is the part of the X-Amz-Target header before the dot.
const TargetPrefix = "Kinesis_20131202"

type operation struct {
	op            Op
	input, output *shape // output is nil if the answer is empty
}

var operationsByName = func() map[string]*operation {
	m := make(map[string]*operation, len(operations))
	for i := range operations {
		m[string(operations[i].op)] = &operations[i]
	}
	return m
}()

// LookupOp returns the operation with this name, which is case-sensitive.
func LookupOp(name string) (Op, bool) {
	o := operationsByName[name]
	if o == nil {
		return "", false
	}
	return o.op, true
}

// Actions returns the operations, and the actions that have no operation.
func Actions() []Op { return append(Ops(), AssociateStreamsWithQueue, AssociateStreamsWithChannel) }

// Ops returns all operations, sorted by name.
func Ops() []Op {
	ops := make([]Op, len(operations))
	for i := range operations {
		ops[i] = operations[i].op
	}
	return ops
}

// Format is the encoding of a body.
type Format uint8

const (
	JSON Format = iota
	CBOR
)

func (f Format) ContentType() string {
	if f == CBOR {
		return "application/x-amz-cbor-1.1"
	}
	return "application/x-amz-json-1.1"
}

// Timestamp is a time in Unix milliseconds. JSON encodes it as seconds with a fraction, CBOR as tag 1
// with integer milliseconds.
type Timestamp int64

// Decode decodes the body of a request into a new *XInput, where X is the operation. It
// returns a SerializationException if the body is not an object, or if a member has the
// wrong type. It ignores members that are unknown or null. If a member occurs twice, the
// last value counts. The result does not share memory with the body.
func Decode(op Op, f Format, body []byte) (in any, err *Error) {
	o := operationsByName[string(op)]
	if o == nil {
		return nil, UnknownOperation()
	}
	v := reflect.New(o.input.goType)
	if err := decode(o.input, f, body, v.Elem()); err != nil {
		return nil, err
	}
	return v.Interface(), nil
}

// Validate checks a decoded input, a *XInput, against the constraints of its shape. It
// returns a ValidationException with the first ten violations, nil if there are none.
func Validate(in any) *Error {
	v := reflect.ValueOf(in).Elem()
	return validate(shapeOf(v.Type()), v, nil)
}

// ValidateKeyless is like Validate, but accepts records without a partition key.
func ValidateKeyless(in any) *Error {
	v := reflect.ValueOf(in).Elem()
	return validate(shapeOf(v.Type()), v, shapePartitionKey)
}

// AppendOutput appends the body of an answer. out is a *XOutput or XOutput, or nil if
// the operation's answer is empty. AppendOutput also encodes any other generated type.
func AppendOutput(dst []byte, f Format, out any) []byte {
	if out == nil {
		return dst
	}
	v := reflect.Indirect(reflect.ValueOf(out))
	if f == CBOR {
		return appendCBORValue(dst, shapeOf(v.Type()), v)
	}
	return appendJSONValue(dst, shapeOf(v.Type()), v)
}
