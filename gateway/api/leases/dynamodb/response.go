package dynamodb

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"

	"shardstream/gateway/kinesis"
	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// AppendResponse appends the JSON for a response that has neither an error nor a failure. arnPrefix
// is a table's ARN without the name.
func (r *Request) AppendResponse(dst []byte, resp *pb.LeaseResponse, arnPrefix string) []byte {
	switch call := r.Lease.Call.(type) {
	case *pb.LeaseRequest_Get:
		dst = append(dst, '{')
		if len(resp.Items) > 0 {
			dst = appendEncoded(append(dst, `"Item":`...), resp.Items[0])
		}
	case *pb.LeaseRequest_Write:
		dst = append(dst, '{')
		if len(resp.Items) > 0 && len(resp.Items[0]) > 0 {
			dst = appendEncoded(append(dst, `"Attributes":`...), resp.Items[0])
		} else if r.op == "BatchWriteItem" {
			dst = append(dst, `"UnprocessedItems":{}`...)
		}
	case *pb.LeaseRequest_Search:
		dst = fmt.Appendf(dst, `{"Count":%d,"ScannedCount":%d`, resp.Count, resp.Scanned)
		if !call.Search.CountOnly {
			dst = appendAll(append(dst, `,"Items":`...), "[]", resp.Items, appendEncoded)
		}
		if resp.LastKey != nil {
			dst = appendItem(append(dst, `,"LastEvaluatedKey":`...), resp.LastKey)
		}
	default:
		return appendJSON(dst, r.tableAnswer(resp.Tables, arnPrefix))
	}
	return append(r.appendCapacity(dst, resp), '}')
}

// Failure returns the store's refusal in the words of the request's operation.
func (r *Request) Failure(resp *pb.LeaseResponse) *pb.LeaseFailure {
	if r.op == "BatchWriteItem" {
		return leasestore.InBatch(resp.Failure)
	}
	return resp.Failure
}

// AppendFailure appends the JSON of an error.
func AppendFailure(dst []byte, f *pb.LeaseFailure) []byte {
	namespace, message := "com.amazonaws.dynamodb.v20120810#", "message"
	switch f.Code {
	case "ValidationException":
		namespace = "com.amazon.coral.validate#"
	case "SerializationException", "UnknownOperationException", "AccessDeniedException", "ExpiredTokenException",
		"IncompleteSignatureException", "InvalidSignatureException", "MissingAuthenticationTokenException", "UnrecognizedClientException":
		namespace = "com.amazon.coral.service#"
	case "TransactionCanceledException", "IdempotentParameterMismatchException":
		message = "Message"
	}
	return appendDetails(kinesis.AppendJSONString(append(dst, `{"__type":`...), namespace+f.Code), f, message)
}

// appendDetails completes the object of a failure or of a cancellation reason.
func appendDetails(dst []byte, f *pb.LeaseFailure, message string) []byte {
	if f.Message != "" {
		dst = kinesis.AppendJSONString(fmt.Appendf(dst, `,%q:`, message), f.Message)
	}
	if len(f.Item) > 0 {
		dst = appendEncoded(append(dst, `,"Item":`...), f.Item)
	}
	if len(f.Reasons) > 0 {
		dst = appendAll(append(dst, `,"CancellationReasons":`...), "[]", f.Reasons, func(dst []byte, reason *pb.LeaseFailure) []byte {
			return appendDetails(kinesis.AppendJSONString(append(dst, `{"Code":`...), reason.Code), reason, "Message")
		})
	}
	return append(dst, '}')
}

func appendAll[T any](dst []byte, brackets string, list []T, appendOne func([]byte, T) []byte) []byte {
	dst = append(dst, brackets[0])
	for i, element := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendOne(dst, element)
	}
	return append(dst, brackets[1])
}

func appendEncoded(dst, encoded []byte) []byte {
	it, err := leasestore.Decode(encoded)
	if err != nil {
		panic(err)
	}
	return appendItem(dst, it)
}

func appendItem(dst []byte, it *pb.Item) []byte {
	return appendAll(dst, "{}", it.GetAttributes(), func(dst []byte, a *pb.Attribute) []byte {
		return appendValue(append(kinesis.AppendJSONString(dst, a.Name), ':'), a.Value)
	})
}

func appendValue(dst []byte, v *pb.Value) []byte {
	dst = append(kinesis.AppendJSONString(append(dst, '{'), typeNames[v.Type]), ':')
	switch v.Type {
	case pb.Value_TYPE_BOOL:
		dst = strconv.AppendBool(dst, v.Truth)
	case pb.Value_TYPE_NULL:
		dst = append(dst, "true"...)
	case pb.Value_TYPE_SS, pb.Value_TYPE_NS, pb.Value_TYPE_BS:
		dst = appendAll(dst, "[]", v.Members, func(dst, m []byte) []byte { return appendScalar(dst, v.Type, m) })
	case pb.Value_TYPE_L:
		dst = appendAll(dst, "[]", v.List, appendValue)
	case pb.Value_TYPE_M:
		dst = appendItem(dst, v.Map)
	default:
		dst = appendScalar(dst, v.Type, v.Scalar)
	}
	return append(dst, '}')
}

func appendScalar(dst []byte, t pb.Value_Type, b []byte) []byte {
	if t == pb.Value_TYPE_B || t == pb.Value_TYPE_BS {
		return append(base64.StdEncoding.AppendEncode(append(dst, '"'), b), '"')
	}
	return kinesis.AppendJSONString(dst, b)
}

func appendJSON(dst []byte, v any) []byte {
	b, _ := json.Marshal(v) // strings, finite numbers and their containers always encode
	return append(dst, b...)
}
