// Package awsquery implements AWS's query protocol, in which a request is a form and an answer is XML.
// The form can be in the body, in the URL's query, or in both.
package awsquery

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"shardstream/gateway/access/issuer"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// IsForm reports whether a request uses the query protocol.
func IsForm(r *transport.Request) bool {
	if transport.HasQueryAction(r.Query, r.Header) {
		return true
	}
	return r.Header.Get("X-Amz-Target") == "" && transport.MediaType(r.Header.Get("Content-Type")) == "application/x-www-form-urlencoded"
}

// IsFor reports whether a request is a form for this service. A form names only the service's
// version. If the body has not arrived, the signature's scope decides.
func IsFor(r *transport.Request, service, version string) bool {
	return IsForm(r) && (strings.Contains(r.Header.Get("Authorization"), "/"+service+"/aws4_request") || Peek(r, "Version") == version)
}

// Form returns all parameters of a request, still encoded. Those of the body come first.
func Form(r *transport.Request) []byte {
	if r.Query == "" {
		return r.Body
	}
	return slices.Concat(r.Body, []byte("&"+r.Query))
}

// Peek returns the first 64 bytes of a parameter's value, without decoding them. It is cheap enough to
// run before authentication.
func Peek(r *transport.Request, name string) string {
	return cmp.Or(peek(r.Body, name), peek([]byte(r.Query), name))
}

func peek(form []byte, name string) string {
	value, ok := bytes.CutPrefix(form, []byte(name+"="))
	if !ok {
		_, value, _ = bytes.Cut(form, []byte("&"+name+"="))
	}
	value, _, _ = bytes.Cut(value[:min(len(value), 64)], []byte("&"))
	return string(value)
}

// InvalidAction returns the error for an operation that the gateway does not serve.
func InvalidAction(message string) *kinesis.Error {
	return &kinesis.Error{Status: http.StatusBadRequest, Code: "InvalidAction", Message: message}
}

// codes has the error codes that differ from those of Kinesis.
var codes = map[string]struct {
	status int
	code   string
}{
	issuer.CodeExpired:                        {http.StatusBadRequest, "ExpiredTokenException"},
	kinesis.CodeAccessDenied:                  {http.StatusForbidden, "AccessDenied"},
	kinesis.CodeExpiredToken:                  {http.StatusForbidden, "ExpiredToken"},
	kinesis.CodeIncompleteSignature:           {http.StatusBadRequest, "IncompleteSignature"},
	kinesis.CodeInvalidSignature:              {http.StatusForbidden, "SignatureDoesNotMatch"},
	kinesis.CodeLimitExceeded:                 {http.StatusBadRequest, "Throttling"},
	kinesis.CodeMissingAuthenticationToken:    {http.StatusForbidden, "MissingAuthenticationToken"},
	kinesis.CodeProvisionedThroughputExceeded: {http.StatusBadRequest, "Throttling"},
	kinesis.CodeUnrecognizedClient:            {http.StatusForbidden, "InvalidClientTokenId"},
	kinesis.CodeValidation:                    {http.StatusBadRequest, "ValidationError"},
}

// Translate returns an error's status and code in the query protocol, and which side is at fault.
func Translate(e *kinesis.Error) (status int, code, fault string) {
	if e.Status >= http.StatusInternalServerError {
		return e.Status, e.Code, "Receiver"
	}
	return cmp.Or(codes[e.Code].status, e.Status), cmp.Or(codes[e.Code].code, e.Code), "Sender"
}

// Reply returns the answer to an action. If failure is nil, r.Out is the XML of the result, or empty.
func Reply(r *transport.Request, xmlns, action string, failure *kinesis.Error) transport.Reply {
	id := Element("RequestId", transport.FormatID(r.ID))
	if failure == nil {
		body := fmt.Appendf(nil, "<%sResponse xmlns=%q>%s<ResponseMetadata>%s</ResponseMetadata></%[1]sResponse>\n", action, xmlns, r.Out, id)
		return transport.Reply{Status: http.StatusOK, ContentType: "text/xml", Body: body}
	}
	status, code, fault := Translate(failure)
	members := Element("Type", fault) + Element("Code", code) + Element("Message", failure.Message)
	body := fmt.Appendf(nil, "<ErrorResponse xmlns=%q><Error>%s</Error>%s</ErrorResponse>\n", xmlns, members, id)
	return transport.Reply{Status: status, ContentType: "text/xml", Body: body}
}

// Element returns an XML element that contains text.
func Element(name, text string) string {
	var escaped bytes.Buffer
	xml.Escape(&escaped, []byte(text))
	return "<" + name + ">" + escaped.String() + "</" + name + ">"
}
