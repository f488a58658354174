// Package console serves the web console: its page, and a JSON API for the page and for scripts.
//
// The handlers are thin. Their calls pass through the same limits, authentication, quotas and audit
// as calls of the AWS API, and each route names the rights that it needs.
//
// A route's handler runs only after need.check has accepted the caller. "Key" alone means an access key. An unrestricted key
// has full access, and a restricted key is limited to some streams, actions or applications. A delivery is a consumer that the
// cluster runs itself, such as an event source mapping, a queue or a channel (see metadata.Kinds).
package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/overview"
	"shardstream/gateway/console/search"
	"shardstream/gateway/console/tail"
	"shardstream/gateway/console/traffic"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/usage"
)

const (
	// PagePath is the path of the page on a gateway's port.
	PagePath = "/_shardstream/console/"
	apiPath  = "/_shardstream/api/"
)

// Console implements transport.Site.
type Console struct {
	// Reset empties the node. It returns the service that serves from then on, also after an error. If
	// Reset is nil, the console refuses resets.
	Reset func() (*operation.Service, error)
	// Roles returns the operator's roles, which name the sources of mirrors.
	Roles func() *deliveryroles.Set

	service *operation.Service
	survey  *overview.Survey
	traffic *traffic.Sampler
	table   []route

	tailCaps tail.Caps
	samples  tail.Samples
	searches *search.Budget
}

// New returns the console of a gateway.
func New(service *operation.Service) *Console {
	s := &Console{service: service, searches: search.NewBudget()}
	s.survey = overview.New(overview.Config{
		Meta: service.Metacache.Load, Node: service.Config.Node, Data: service.Leaders.Broker, LagTotals: service.LagTotals.Get,
		Usage: func(ctx context.Context) (usage.Report, error) {
			return service.Meter.Report(ctx, service.Clock.NowMs())
		},
	})
	s.traffic = traffic.New(traffic.Config{
		View: service.Metacache.Load, Broker: service.Leaders.Broker, Metrics: service.Metrics, ClusterMs: service.Clock.NowMs,
	})
	s.table = s.routes()
	return s
}

// A handler returns a value to encode as JSON. A json.RawMessage is sent as it is, so that viewers
// can share an encoded answer. The handler of a POST or a PUT must decode the body before it changes anything.
type handler func(c *operation.Call, r Request) (any, *kinesis.Error)

// A route is one call of the API. A GET must change nothing, and is audited only if it is denied.
type route struct {
	pattern  string // such as "GET streams/{stream}/load"
	name     string // follows "console:" in metrics and in the audit log
	serve    handler
	needs    need
	readOnly bool // the route is audited like a GET, although it has another method
	waits    bool // a tenant whose rate is used up gets status 429, and not AWS's 400
}

// Serves reports whether a request is for the console.
func (s *Console) Serves(r *http.Request) bool {
	if r.Method == http.MethodGet && r.RequestURI == "/" {
		// A browser is led to the page. Other clients get AWS's error.
		return strings.HasPrefix(r.Header.Get("Accept"), "text/html") && r.Header.Get("Authorization") == ""
	}
	return strings.HasPrefix(r.URL.Path, apiPath) || strings.HasPrefix(r.URL.Path+"/", PagePath)
}

// Respond answers a request that the console serves.
func (s *Console) Respond(r *transport.Request) (reply transport.Reply) {
	if path, ok := strings.CutPrefix(r.Path, apiPath); ok {
		reply = s.answerAPI(r, path)
		reply.Fields = append(reply.Fields, transport.Field{Name: "Cache-Control", Value: "no-store"})
	} else {
		reply = answerAsset(r)
	}
	reply.Fields = append(reply.Fields, securityFields...)
	return reply
}

func (s *Console) answerAPI(r *transport.Request, path string) transport.Reply {
	var fields []transport.Field
	if failure := s.run(r, path, &fields); failure != nil {
		if s.service.Config.Credentials != nil && r.Owner == "" && failure.Status < http.StatusInternalServerError {
			return s.askForKey(failure)
		}
		return errorReply(s.explainFailure(r.Client, failure))
	}
	if len(r.Out) == 0 {
		r.Out = append(r.Out, "{}"...)
	}
	return transport.Reply{Status: http.StatusOK, ContentType: "application/json", Body: r.Out, Fields: fields}
}

// run runs a call of the API, and leaves its response in r.Out. Even a request that is refused at once goes through RunConsole,
// under the name "none", so that it is limited, counted and audited like any other.
func (s *Console) run(r *transport.Request, path string, fields *[]transport.Field) *kinesis.Error {
	if failure := cmp.Or(s.refuseOtherSites(r), refuseParameters(r)); failure != nil {
		return s.service.RunConsole(r, "none", operation.Data, func(*operation.Call) *kinesis.Error { return failure })
	}
	if values, ok := match("POST kinesis/{operation}", r.Method, path); ok {
		return s.service.RunForConsole(r, values["operation"])
	}
	if values, ok := match("PUT mappings/{id}", r.Method, path); ok {
		return s.service.UpdateMappingForConsole(r, values["id"])
	}
	found, values := s.find(r.Method, path)
	class := operation.Change
	if r.Method == http.MethodGet || found.readOnly {
		class = operation.Data
	}
	failure := s.service.RunConsole(r, found.name, class, func(c *operation.Call) *kinesis.Error {
		if denied := found.needs.check(c, values["stream"]); denied != nil {
			return denied
		}
		if found.needs.on == theStream || found.needs.on == eachItem { // so that the handler can use Metacache.Load
			if _, failure := c.Cached(); failure != nil {
				return failure
			}
		}
		query, _ := url.ParseQuery(r.Query) // on error, query still has the valid parameters
		request := Request{Path: values, Query: query, body: r.Body, fields: fields}
		isRoute, takesNoBody := found.pattern != "", r.Method == http.MethodGet || r.Method == http.MethodDelete
		if isRoute && takesNoBody {
			if failure := request.refuseFields(); failure != nil {
				return failure
			}
		}
		answer, failure := found.serve(c, request)
		if failure != nil {
			return failure
		}
		return writeAnswer(c, answer)
	})
	if found.waits && failure != nil && (failure.Code == kinesis.CodeLimitExceeded || failure.Code == kinesis.CodeThrottling) {
		return refuse(http.StatusTooManyRequests, failure.Code, "%s", failure.Message)
	}
	return failure
}

// find returns the first route that matches, and the values of its wildcards.
func (s *Console) find(method, path string) (route, map[string]string) {
	for _, candidate := range s.table {
		if values, ok := match(candidate.pattern, method, path); ok {
			return candidate, values
		}
	}
	return route{name: "none", needs: anyKey, readOnly: true, serve: func(*operation.Call, Request) (any, *kinesis.Error) {
		return nil, refuse(http.StatusNotFound, "UnknownRoute", "The console's API has no such method and path. See docs/reference/http-api.md.")
	}}, nil
}

// match reports whether a request fits a route's pattern, and returns the decoded values of the pattern's {wildcards}.
func match(pattern, method, path string) (values map[string]string, ok bool) {
	pattern, ok = strings.CutPrefix(pattern, method+" ")
	if !ok || strings.Count(pattern, "/") != strings.Count(path, "/") {
		return nil, false
	}
	values = make(map[string]string)
	segments := strings.Split(path, "/")
	for i, wanted := range strings.Split(pattern, "/") {
		value, err := url.PathUnescape(segments[i])
		switch {
		case err != nil || value == "":
			return nil, false
		case strings.HasPrefix(wanted, "{"):
			values[strings.Trim(wanted, "{}")] = value
		case wanted != value:
			return nil, false
		}
	}
	return values, true
}

// writeAnswer encodes an answer into c.Out, within the gateway's memory budget.
func writeAnswer(c *operation.Call, answer any) *kinesis.Error {
	body, encoded := answer.(json.RawMessage)
	if !encoded && answer != nil {
		var err error
		if body, err = json.Marshal(answer); err != nil {
			return c.Fail(err, operation.Subject{})
		}
	}
	if failure := c.Reserve(len(body)); failure != nil {
		return failure
	}
	c.Out = append(c.Out[:0], body...)
	return nil
}

func refuse(status int, code, format string, args ...any) *kinesis.Error {
	return &kinesis.Error{Status: status, Code: code, Message: fmt.Sprintf(format, args...)}
}

// errorReply uses HTTP's usual statuses where Kinesis answers 400.
func errorReply(failure *kinesis.Error) transport.Reply {
	status := failure.Status
	switch failure.Code {
	case kinesis.CodeAccessDenied:
		status = http.StatusForbidden
	case kinesis.CodeResourceNotFound:
		status = http.StatusNotFound
	}
	fields := map[string]any{"code": failure.Code, "message": failure.Message}
	if failure.Loss != nil {
		fields["losses"] = failure.Loss.Losses
	}
	body, _ := json.Marshal(fields) // strings always encode
	return transport.Reply{Status: status, ContentType: "application/json", Body: body}
}
