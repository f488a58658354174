// Package dynamodb translates between DynamoDB's JSON protocol and the messages of the lease store. It makes all checks that need
// no table, and refuses operations and fields that the store lacks.
//
// A failed check, such as invalid or require, does not return. It panics, and Parse recovers. The error messages are DynamoDB's,
// including their spelling, and so are the limits unless a comment says otherwise. As in those messages, a member is a field of a
// request.
package dynamodb

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

// MaxBody is the size of the largest request, in bytes.
const MaxBody = 1 << 20

var parsers = map[string]func(*Request, []byte){
	"CreateTable":               decoded((*Request).createTable),
	"DescribeTable":             decoded((*Request).describeTable),
	"ListTables":                decoded((*Request).listTables),
	"UpdateTable":               decoded((*Request).updateTable),
	"DeleteTable":               decoded((*Request).deleteTable),
	"GetItem":                   decoded((*Request).getItem),
	"PutItem":                   decoded((*Request).putItem),
	"UpdateItem":                decoded((*Request).updateItem),
	"DeleteItem":                decoded((*Request).deleteItem),
	"Scan":                      decoded((*Request).scan),
	"Query":                     decoded((*Request).query),
	"TransactWriteItems":        decoded((*Request).transact),
	"BatchWriteItem":            decoded((*Request).batch),
	"UpdateTimeToLive":          decoded((*Request).updateTimeToLive),
	"UpdateContinuousBackups":   decoded((*Request).updateBackups),
	"DescribeContinuousBackups": decoded((*Request).describeTable),
	"DescribeTimeToLive":        decoded((*Request).describeTable),
	"TagResource":               decoded((*Request).tag),
	"UntagResource":             decoded((*Request).untag),
	"ListTagsOfResource":        decoded((*Request).listTags),
}

// Operations has the sorted names of the served operations.
var Operations = slices.Sorted(maps.Keys(parsers))

// Request is a checked request.
type Request struct {
	Lease *pb.LeaseRequest

	op          string
	account     string // of the cluster
	tables      []string
	substituted int    // bytes that have replaced placeholders in expressions
	capacity    string // ReturnConsumedCapacity, or ""
	after       string // of ListTables
	limit       int    // of ListTables
}

// Parse checks a request and reports its first fault. account is the cluster's account. The result
// does not refer to body.
func Parse(op string, body []byte, account string) (r *Request, failure *pb.LeaseFailure) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *pb.LeaseFailure:
			r, failure = nil, p
		default:
			panic(p)
		}
	}()
	parse := parsers[op]
	if parse == nil {
		fail("UnknownOperationException", notSupported+"the operation %.64q", op)
	}
	if len(body) > MaxBody {
		unsupported("requests above 1 MiB")
	}
	r = &Request{Lease: &pb.LeaseRequest{Backups: strings.HasSuffix(op, "Backups")}, op: op, account: account}
	parse(r, body)
	return r, nil
}

// Tables returns the names of the tables that the request uses, each once. ListTables uses none.
func (r *Request) Tables() []string { return r.tables }

// Substituted returns the bytes that have replaced placeholders. They can far exceed the body.
func (r *Request) Substituted() int { return r.substituted }

// Changes reports whether the request can change the store.
func (r *Request) Changes() bool {
	l := r.Lease
	return l.GetWrite() != nil || l.GetCreateTable() != nil || l.GetUpdateTable() != nil || l.GetDeleteTable() != ""
}

// decoded returns a function that decodes a body for parse. It refuses members that T lacks.
func decoded[T any](parse func(*Request, *T)) func(*Request, []byte) {
	return func(r *Request, body []byte) {
		const code = "SerializationException"
		var in T
		d := json.NewDecoder(bytes.NewReader(body))
		d.DisallowUnknownFields()
		err := d.Decode(&in)
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			fail(code, "Unexpected %s at '%s'", wrong.Value, wrong.Field)
		}
		if err != nil {
			if member, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
				unsupported("the field " + member)
			}
			fail(code, "%v", kinesis.ExplainJSON(err))
		}
		if len(bytes.TrimSpace(body[d.InputOffset():])) > 0 {
			fail(code, "Unexpected data after the request")
		}
		parse(r, &in)
	}
}

const (
	notSupported = "This endpoint is Shardstream's lease store, not DynamoDB. It does not support "
	badParameter = "One or more parameter values were invalid: "
)

// fail ends Parse by a panic. The functions below call it, so only Parse's callees may use them.
func fail(code, format string, args ...any) {
	panic(&pb.LeaseFailure{Code: code, Message: fmt.Sprintf("%.2048s", fmt.Sprintf(format, args...))})
}

func invalid(format string, args ...any) { fail("ValidationException", format, args...) }

func unsupported(what string) { invalid(notSupported+"%s", what) }

func violates(member string, value any, constraint string) {
	invalid("1 validation error detected: Value '%.300v' at '%s' failed to satisfy constraint: Member must %s", fmt.Sprint(value), member, constraint)
}

func require(member string, present bool) {
	if !present {
		invalid("1 validation error detected: Value null at '%s' failed to satisfy constraint: Member must not be null", member)
	}
}

func checkBounds(member string, value any, measure string, n, low, high int64) {
	if n < low {
		violates(member, value, fmt.Sprintf("have %s greater than or equal to %d", measure, low))
	}
	if n > high {
		violates(member, value, fmt.Sprintf("have %s less than or equal to %d", measure, high))
	}
}

func checkText(member, s string, low, high int64) {
	checkBounds(member, s, "length", int64(len([]rune(s))), low, high)
}

func checkList[T any](member string, list []T, high int64) {
	require(member, list != nil)
	shown := "[]"
	if len(list) > 0 {
		shown = "[...]"
	}
	checkBounds(member, shown, "length", int64(len(list)), 1, high)
}

// number returns an optional member, or 0.
func number(member string, n *int64, low, high int64) int64 {
	if n == nil {
		return 0
	}
	checkBounds(member, *n, "value", *n, low, high)
	return *n
}

// enum returns an optional member, or "".
func enum(member string, s *string, allowed ...string) string {
	if s == nil {
		return ""
	}
	if !slices.Contains(allowed, *s) {
		violates(member, *s, "satisfy enum value set: ["+strings.Join(allowed, ", ")+"]")
	}
	return *s
}

// resourceName returns the required name of a table or an index.
func resourceName(member string, s *string) string {
	require(member, s != nil)
	if strings.ContainsFunc(*s, func(c rune) bool { return !inWord(c) && c != '.' && c != '-' }) {
		violates(member, *s, "satisfy regular expression pattern: [a-zA-Z0-9_.-]+")
	}
	checkText(member, *s, 3, 255)
	return *s
}

// tableARN matches a table's ARN. Its groups are the account and the name.
var tableARN = regexp.MustCompile(`^arn:[a-z-]+:dynamodb:[^:]+:(\d+):table/([^/]{3,})$`)

// table checks the name or the ARN of a table, adds the name to Tables, and returns it. As in a
// stream's ARN, the partition and the region do not matter.
func (r *Request) table(s *string) string {
	if s != nil && strings.HasPrefix(*s, "arn:") {
		checkText("tableName", *s, 1, 1024)
		m := tableARN.FindStringSubmatch(*s)
		if m == nil {
			invalid("Invalid TableArn: %s is not of the form arn:PARTITION:dynamodb:REGION:ACCOUNT:table/NAME", *s)
		}
		if m[1] != r.account {
			fail("AccessDeniedException", "Access to %s is denied: this Shardstream cluster has only the tables of account %s", *s, r.account)
		}
		s = &m[2]
	}
	name := resourceName("tableName", s)
	if !slices.Contains(r.tables, name) {
		r.tables = append(r.tables, name)
	}
	return name
}

// sorted returns the keys of m in order, so that equal requests have equal results.
func sorted[V any](m map[string]V) []string {
	keys := slices.AppendSeq(make([]string, 0, len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}
