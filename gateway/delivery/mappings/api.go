// Package mappings serves Lambda's operations for event source mappings. A mapping invokes a function with batches of a
// stream's records. Package pump delivers those records. Comments that begin with "Behaviour:" specify an operation.
package mappings

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// call is a call of Lambda's API.
type call struct {
	*operation.Call
	functions *deliveryroles.Set
	target    string // what the path names: a mapping's id or an ARN
}

type route struct {
	name, method string
	path         *regexp.Regexp
	class        operation.Class
	status       int
	serve        func(call) (answer any, failure *kinesis.Error)
}

var (
	allPath  = regexp.MustCompile(`^/2015-03-31/event-source-mappings/?()$`)
	onePath  = regexp.MustCompile(`^/2015-03-31/event-source-mappings/([^/]+)/?$`)
	tagsPath = regexp.MustCompile(`^/2017-03-31/tags/([^/]+)/?$`)

	routes = []route{
		{"CreateEventSourceMapping", http.MethodPost, allPath, operation.Change, http.StatusAccepted, create},
		{"ListEventSourceMappings", http.MethodGet, allPath, operation.Control, http.StatusOK, list},
		{"GetEventSourceMapping", http.MethodGet, onePath, operation.Control, http.StatusOK, get},
		{"UpdateEventSourceMapping", http.MethodPut, onePath, operation.Change, http.StatusAccepted, update},
		{"DeleteEventSourceMapping", http.MethodDelete, onePath, operation.Change, http.StatusAccepted, remove},
		{"ListTags", http.MethodGet, tagsPath, operation.Control, http.StatusOK, listTags},
		{"TagResource", http.MethodPost, tagsPath, operation.Change, http.StatusNoContent, tag},
		{"UntagResource", http.MethodDelete, tagsPath, operation.Change, http.StatusNoContent, untag},
	}
)

// routeOf returns the zero route for an operation that the gateway does not serve.
func routeOf(r *transport.Request) route {
	for _, route := range routes {
		if route.method == r.Method && route.path.MatchString(r.Path) {
			return route
		}
	}
	return route{}
}

// API returns the service. functions returns the current functions of the operator.
func API(functions func() *deliveryroles.Set) *operation.API {
	classes := make(map[string]operation.Class)
	for _, r := range routes {
		classes[r.name] = r.class
	}
	return &operation.API{
		Prefix: "lambda:", Service: "lambda", Operations: classes, Reply: reply,
		Serves:    func(r *transport.Request) bool { return transport.IsLambda(r.Path, r.Header) },
		Operation: func(r *transport.Request) string { return routeOf(r).name },
		Serve:     func(c *operation.Call) *kinesis.Error { return serve(call{Call: c, functions: functions()}) },
	}
}

func serve(c call) *kinesis.Error {
	r := routeOf(c.Request)
	if r.serve == nil {
		return &kinesis.Error{Status: http.StatusNotFound, Code: "UnknownOperationException", Message: "Shardstream stores no functions. " +
			"Of Lambda's operations, it serves those for event source mappings and their tags. An operator names the functions that mappings call."}
	}
	if denied := c.Authorize(c.Op, permission.ResourceRef{Anywhere: true}, c.Metacache.Load()); denied != nil {
		return denied
	}
	c.target, _ = url.PathUnescape(r.path.FindStringSubmatch(c.Path)[1]) // a wrong escape names nothing
	answer, failure := r.serve(c)
	if failure == nil && answer != nil {
		encoded, _ := json.Marshal(answer) // can't fail for these types
		if failure = c.Reserve(len(encoded)); failure == nil {
			c.Out = append(c.Out[:0], encoded...)
		}
	}
	return failure
}

// Lambda's error codes.
const (
	codeInvalid  = "InvalidParameterValueException"
	codeNotFound = "ResourceNotFoundException"
	codeInUse    = "ResourceInUseException"
	codeConflict = "ResourceConflictException"
)

var errNoMapping = &kinesis.Error{Status: http.StatusNotFound, Code: codeNotFound, Message: "The resource you requested does not exist."}

func invalid(format string, args ...any) *kinesis.Error {
	return &kinesis.Error{Status: http.StatusBadRequest, Code: codeInvalid, Message: fmt.Sprintf(format, args...)}
}

// reply encodes a response as Lambda does, which spells the field with an error's text differently for some errors.
func reply(c *operation.Call, failure *kinesis.Error) transport.Reply {
	if failure == nil {
		return transport.Reply{Status: routeOf(c.Request).status, ContentType: "application/json", Body: c.Out}
	}
	status, code := failure.Status, failure.Code
	kind, member := "User", "message"
	switch {
	case status >= http.StatusInternalServerError:
		code, kind = "ServiceException", "Service"
		member = "Message"
	case code == codeNotFound, code == codeInUse:
		member = "Message"
	case code == kinesis.CodeLimitExceeded, code == kinesis.CodeThrottling: // a tenant's rate of calls
		status, code = http.StatusTooManyRequests, "TooManyRequestsException"
	case code == kinesis.CodeAccessDenied, strings.Contains(code, "Signature"), strings.Contains(code, "Token"), strings.Contains(code, "Client"):
		status = http.StatusForbidden
	}
	body, _ := json.Marshal(map[string]string{"Type": kind, member: cmp.Or(failure.Message, "The request has failed.")})
	return transport.Reply{Status: status, ContentType: "application/json", Body: body, Fields: []transport.Field{{Name: "X-Amzn-Errortype", Value: code}}}
}
