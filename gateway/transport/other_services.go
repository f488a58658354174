package transport

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"shardstream/gateway/kinesis"
)

// serviceName matches the names that an answer may repeat. They need no escaping.
var serviceName = regexp.MustCompile(`^[A-Za-z0-9-]{1,64}$`)

// otherService returns the service that a request is signed for, or "" if the gateway serves that service.
func otherService(r *Request) string {
	target := r.Header.Get("X-Amz-Target")
	switch {
	case r.ForSite || strings.HasPrefix(target, kinesis.TargetPrefix):
		return ""
	case strings.HasPrefix(target, "DynamoDBStreams_"): // signed like DynamoDB
		return "dynamodbstreams"
	}
	credential := r.Header.Get("Authorization")
	if credential == "" {
		_, encoded, _ := strings.Cut(r.Query, "X-Amz-Credential=")
		encoded, _, _ = strings.Cut(encoded, "&")
		credential, _ = url.QueryUnescape(encoded) // "" on error
	}
	scope, _, signed := strings.Cut(credential, "/aws4_request")
	name := scope[strings.LastIndexByte(scope, '/')+1:]
	switch name {
	case "kinesis", "dynamodb", "monitoring", "sts", "lambda":
		return ""
	}
	if !signed || !serviceName.MatchString(name) {
		return ""
	}
	return name
}

// RefuseOtherService reports whether a request is for an AWS service that the gateway does not serve. If so, it
// returns an error in that service's protocol, because an SDK shows nothing of any other error. It does not need the body.
func RefuseOtherService(r *Request) (_ Reply, other bool) {
	service := otherService(r)
	if service == "" {
		return Reply{}, false
	}
	e := kinesis.UnknownOperation()
	e.Message = "This endpoint is Shardstream, which serves Kinesis but not " + service + ". Give the client for " + service +
		" its own endpoint, or mock it in a test. AWS_ENDPOINT_URL redirects all services; AWS_ENDPOINT_URL_KINESIS redirects only Kinesis."
	a := Reply{Status: e.Status, Fields: []Field{{"X-Amzn-Errortype", e.Code}}}
	if r.Method == http.MethodHead { // the answer has no body, and S3's clients take 400 for a wrong region
		a.Status = http.StatusNotImplemented
	}
	switch contentType, envelope := MediaType(r.Header.Get("Content-Type")), xmlEnvelope(r, service); {
	case r.Header.Get("Smithy-Protocol") == "rpc-v2-cbor":
		a.ContentType, a.Body = "application/cbor", e.AppendBody(nil, kinesis.CBOR)
		a.Fields = append(a.Fields, Field{"Smithy-Protocol", "rpc-v2-cbor"})
	case envelope != "":
		members := "<Code>" + e.Code + "</Code><Message>" + e.Message + "</Message>"
		a.ContentType, a.Body = "text/xml", fmt.Appendf(nil, envelope, members, FormatID(r.ID))
	case contentType == DynamoDBType || contentType == FormatOf(contentType).ContentType():
		a.ContentType, a.Body = contentType, e.AppendBody(nil, FormatOf(contentType))
	default:
		a.ContentType, a.Body = "application/json", e.AppendBody(nil, kinesis.JSON)
	}
	return a, true
}

// xmlEnvelope returns the format of a service's errors, or "" if they are not XML. The format takes the
// error's members and the request id.
func xmlEnvelope(r *Request, service string) string {
	const wrapped = "<ErrorResponse><Error><Type>Sender</Type>%s</Error><RequestId>%s</RequestId></ErrorResponse>\n"
	switch service {
	case "s3", "s3express", "s3-object-lambda", "s3-outposts":
		if strings.HasPrefix(r.Path, "/v20180820/") { // S3 Control
			return wrapped
		}
		return "<Error>%s<RequestId>%s</RequestId></Error>\n"
	case "ec2":
		return "<Response><Errors><Error>%s</Error></Errors><RequestID>%s</RequestID></Response>\n"
	case "cloudfront", "route53":
		return wrapped
	}
	if HasQueryAction(r.Query, r.Header) || MediaType(r.Header.Get("Content-Type")) == "application/x-www-form-urlencoded" {
		return wrapped
	}
	return ""
}
