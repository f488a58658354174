package operation

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/stream"
)

// API is another AWS service that the gateway serves on its port, because Kinesis clients need it.
// Its calls are authenticated, charged, measured and audited like those of Kinesis. Their Call.Op has
// the service's prefix, as in "dynamodb:GetItem".
type API struct {
	Prefix     string // of IAM actions, with the colon
	Service    string // the name in a signature's credential scope
	Operations map[string]Class
	// Unsigned names an operation that needs no signature. Serve must authenticate its caller.
	Unsigned string
	// Serves reports whether a request is for this API. The body may not have arrived yet.
	Serves func(*transport.Request) bool
	// Operation returns the name of a request's operation. The caller is not authenticated yet.
	Operation func(*transport.Request) string
	// Serve runs a call. It must authorize the caller, and refuse unknown operations.
	Serve Handler
	// Reply returns the answer in the API's protocol. failure is nil after a success.
	Reply func(c *Call, failure *kinesis.Error) transport.Reply
	// Routine is an error code that is part of normal work, so the audit log omits it.
	Routine string
}

// Class determines how the gateway audits an operation, and whether it refuses replays.
type Class int

const (
	Data     Class = iota // audited only if it fails
	DataOnce              // like Data, but replays are refused
	Control               // always audited
	Change                // always audited, and replays are refused
)

func classOf(op kinesis.Op) Class {
	switch op {
	case "", kinesis.PutRecord, kinesis.PutRecords, kinesis.GetRecords, kinesis.GetShardIterator:
		return Data
	case kinesis.SubscribeToShard, kinesis.ReceiveQueueRecords, kinesis.ReceiveDeadLetterQueueRecords:
		return DataOnce
	}
	switch {
	case op.IsDelivery():
		return Data
	case op == kinesis.GetResourcePolicy, strings.HasPrefix(string(op), "Describe"), strings.HasPrefix(string(op), "List"):
		return Control
	}
	return Change
}

// apiOf returns the API that serves a request, or nil for Kinesis.
func (s *Service) apiOf(r *transport.Request) *API {
	if r.ForSite {
		return consoleAPI
	}
	for _, api := range s.apis {
		if api.Serves(r) {
			return api
		}
	}
	return nil
}

// knows reports whether a request names an operation of the API, which may be nil.
func (api *API) knows(r *transport.Request) bool {
	if api == nil {
		return false
	}
	_, known := api.Operations[api.Operation(r)]
	return known
}

// signingService returns the service that a signature must name. api is nil for Kinesis.
func (api *API) signingService() string {
	if api == nil {
		return "kinesis"
	}
	return api.Service
}

// answerAPI checks and runs a call of c.api.
func (c *Call) answerAPI() transport.Reply {
	name := c.api.Operation(c.Request)
	class, known := c.api.Operations[name]
	if !known {
		name = "none" // clients must not create metric series
	}
	c.Op, c.class, c.Out = kinesis.Op(c.api.Prefix+name), class, transport.GetBuffer(0)
	c.Deadline, c.unsigned = time.Now().Add(c.Config.RequestTimeout), name == c.api.Unsigned
	failure := c.run(c.api.Serve)
	answer := c.api.Reply(c, failure)
	code, status := "ok", http.StatusOK
	if failure != nil {
		code = failure.Code
		if code != c.api.Routine {
			status = failure.Status
		}
	}
	c.Metrics.Observe(string(c.Op), code, c.Started)
	c.auditCall(c.Op, status, code)
	return answer
}

// Caller returns the caller's access key, ARN and account. Without authentication, the key is "" and
// the caller is the root user of the cluster's account.
func (c *Call) Caller(clusterAccount string) (accessKey, arn, account string) {
	if c.who == nil {
		return "", "arn:aws:iam::" + clusterAccount + ":root", clusterAccount
	}
	arn, account = c.who.Principal(clusterAccount)
	return c.who.AccessKey, arn, account
}

// ARN returns the ARN of a resource of the call's API, such as a table.
func (c *Call) ARN(kind, name string) string {
	region := c.Region()
	return "arn:" + stream.Partition(region) + ":" + c.api.Prefix + region + ":" + c.Metacache.Load().Cluster.GetAccountId() + ":" + kind + "/" + name
}

// Served returns the actions of all operations of Kinesis and of the other APIs.
func (s *Service) Served() []kinesis.Op {
	all := slices.Collect(maps.Keys(s.served))
	for _, api := range s.apis {
		for name := range api.Operations {
			all = append(all, kinesis.Op(api.Prefix+name))
		}
	}
	return all
}
