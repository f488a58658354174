package console

import (
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// Request holds the arguments of a call.
type Request struct {
	Path   map[string]string // the decoded values of the pattern's {wildcards}
	Query  url.Values
	body   []byte
	fields *[]transport.Field // further header fields of a successful answer
}

// requestOptions refuse unknown fields, because a caller may rely on one, such as dryRun, to prevent a change. The case of
// a name does not matter, but dry_run is not dryRun.
var requestOptions = json.JoinOptions(
	json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true), jsonv1.MatchCaseSensitiveDelimiter(true),
)

// Decode decodes the request's JSON body into v. A null sets its field to zero, so a field with another default is a pointer.
func (r Request) Decode(v any) *kinesis.Error {
	err := json.Unmarshal(r.body, v, requestOptions)
	if err == nil {
		return nil
	}
	if mismatch, ok := errors.AsType[*json.SemanticError](err); ok && errors.Is(err, json.ErrUnknownName) {
		return refuseUnknown("field", strings.TrimPrefix(string(mismatch.JSONPointer), "/"))
	}
	return kinesis.Errorf(kinesis.CodeInvalidArgument, "Cannot read the request's JSON: %.300s", err)
}

// refuseFields is Decode for a route that takes no fields, and so needs no body.
func (r Request) refuseFields() *kinesis.Error {
	if len(r.body) == 0 {
		return nil
	}
	return r.Decode(new(struct{}))
}

// refuseParameters returns an error if a request other than a GET has a query parameter that is not part of its signature.
// Such routes take all their arguments from the path and the body.
func refuseParameters(r *transport.Request) *kinesis.Error {
	if r.Method == http.MethodGet {
		return nil
	}
	query, err := url.ParseQuery(r.Query)
	if err != nil {
		return kinesis.Errorf(kinesis.CodeInvalidArgument, "Cannot read the request's query: %.300s", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !strings.HasPrefix(name, "X-Amz-") {
			return refuseUnknown("query parameter", name)
		}
	}
	return nil
}

func refuseUnknown(kind, name string) *kinesis.Error {
	return kinesis.Errorf(kinesis.CodeInvalidArgument,
		"This route has no %s %.100q, so nothing was changed. See docs/reference/http-api.md.", kind, name)
}

// withBody returns a handler that calls f with the stream in the path, or "", and with the request's decoded JSON.
func withBody[In, Out any](f func(c *operation.Call, stream string, in In) (Out, *kinesis.Error)) handler {
	return func(c *operation.Call, r Request) (any, *kinesis.Error) {
		var in In
		if failure := r.Decode(&in); failure != nil {
			return nil, failure
		}
		return f(c, r.Path["stream"], in)
	}
}
