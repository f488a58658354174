package sigv4

import (
	"bytes"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/gateway/kinesis"
)

const isoBasic = "20060102T150405Z"

// param is a parameter of the query, decoded.
type param struct{ name, value string }

var (
	fieldAuthorization = []byte("authorization")
	fieldAmzDate       = []byte("x-amz-date")
	fieldDate          = []byte("date")
	fieldToken         = []byte("x-amz-security-token")
	fieldHash          = []byte("x-amz-content-sha256")
	fieldTarget        = []byte("x-amz-target")
	fieldHost          = []byte("host")
	fieldAuthority     = []byte(":authority")
)

const (
	queryAlgorithm = "X-Amz-Algorithm"
	queryHash      = "X-Amz-Content-Sha256"
	querySignature = "X-Amz-Signature"
)

// read finds the signature in the header or in the query, and parses it.
func (w *work) read(r *Request) *kinesis.Error {
	w.params = appendParams(w.params, r.Query)
	_, w.query = w.find(queryAlgorithm)
	w.header, _ = r.Fields.Append(w.header, fieldAuthorization, 0)
	switch {
	case len(w.header) > 0 && w.query:
		return kinesis.Errorf(kinesis.CodeInvalidSignature, "Found both 'X-Amz-Algorithm' as a query-string param and 'Authorization' as HTTP header.")
	case len(w.header) > 0:
		return w.readHeader(r)
	case w.query:
		return w.readQuery()
	}
	return kinesis.Errorf(kinesis.CodeMissingAuthenticationToken, "Missing Authentication Token")
}

// readHeader parses "ALGORITHM Credential=…, SignedHeaders=…, Signature=…". The three
// parameters can have any order, and commas or spaces between them.
func (w *work) readHeader(r *Request) *kinesis.Error {
	var rest []byte
	w.algorithm, rest, _ = bytes.Cut(w.header, []byte{' '})
	for len(rest) > 0 {
		part := rest
		if i := bytes.IndexAny(rest, ", "); i >= 0 {
			part, rest = rest[:i], rest[i+1:]
		} else {
			rest = nil
		}
		name, value, _ := bytes.Cut(part, []byte{'='})
		switch string(name) {
		case "Credential":
			w.credential = value
		case "SignedHeaders":
			w.signed = value
		case "Signature":
			w.signature = value
		}
	}
	for _, name := range [...][]byte{fieldAmzDate, fieldDate} {
		w.date, _ = r.Fields.Append(w.date[:0], name, 0)
		if len(w.date) > 0 {
			break
		}
	}
	var missing string
	require := func(value []byte, what string) {
		if len(value) == 0 {
			missing += "Authorization header requires " + what + ". "
		}
	}
	require(w.credential, "'Credential' parameter")
	require(w.signature, "'Signature' parameter")
	require(w.signed, "'SignedHeaders' parameter")
	require(w.date, "existence of either a 'X-Amz-Date' or a 'Date' header")
	if missing != "" {
		return kinesis.Errorf(kinesis.CodeIncompleteSignature, "%sAuthorization=%s", missing, w.header)
	}
	w.token, _ = r.Fields.Append(nil, fieldToken, 0)
	return nil
}

func (w *work) readQuery() *kinesis.Error {
	var missing string
	require := func(name string) []byte {
		value, _ := w.find(name)
		if value == "" {
			missing += "AWS query-string parameters must include '" + name + "'. "
		}
		return []byte(value)
	}
	w.algorithm, w.credential, w.signature = require(queryAlgorithm), require("X-Amz-Credential"), require(querySignature)
	w.signed, w.date = require("X-Amz-SignedHeaders"), require("X-Amz-Date")
	if missing != "" {
		return kinesis.Errorf(kinesis.CodeIncompleteSignature, "%sRe-examine the query-string parameters.", missing)
	}
	token, _ := w.find("X-Amz-Security-Token")
	w.token = []byte(token)
	return nil
}

// life returns for how long the signature is valid. It returns false if X-Amz-Expires is not a
// number of seconds up to a week, which is AWS's limit.
func (w *work) life() (time.Duration, bool) {
	text, there := w.find("X-Amz-Expires")
	if !there || !w.query {
		return Skew, true
	}
	seconds, err := strconv.ParseUint(text, 10, 32)
	life := time.Duration(seconds) * time.Second
	return life, err == nil && life <= 7*24*time.Hour
}

// find returns the value of the first parameter with this name.
func (w *work) find(name string) (string, bool) {
	for i := range w.params {
		if w.params[i].name == name {
			return w.params[i].value, true
		}
	}
	return "", false
}

// appendParams appends the decoded parameters of a query.
func appendParams(dst []param, query string) []param {
	for query != "" {
		var part string
		part, query, _ = strings.Cut(query, "&")
		if part == "" {
			continue
		}
		name, value, _ := strings.Cut(part, "=")
		dst = append(dst, param{unescape(name), unescape(value)})
	}
	return dst
}

// unescape decodes a name or value of a query, unless it has an invalid escape. A plus stands for a space, as in forms.
func unescape(s string) string {
	if decoded, err := url.QueryUnescape(s); err == nil {
		return decoded
	}
	return s
}

// parseTime parses a time in ISO 8601's basic format, or in the format of HTTP's Date
// header.
func parseTime(b []byte) (time.Time, bool) {
	layout := time.RFC1123
	if len(b) == len(isoBasic) {
		layout = isoBasic
	}
	t, err := time.Parse(layout, string(b))
	return t.UTC(), err == nil
}

// signs reports whether a field is among the signed headers.
func (w *work) signs(field []byte) bool {
	for name := range bytes.SplitSeq(w.signed, []byte{';'}) {
		if bytes.EqualFold(name, field) {
			return true
		}
	}
	return false
}

// signsTarget reports whether the signature covers the header X-Amz-Target, which names the
// operation. Some presigners sign its value as a parameter of the query.
func (w *work) signsTarget(r *Request) bool {
	if w.signs(fieldTarget) {
		return true
	}
	sent, _ := r.Fields.Append(nil, fieldTarget, 0)
	return len(sent) == 0 || slices.ContainsFunc(w.params, func(p param) bool {
		return strings.EqualFold(p.name, string(fieldTarget)) && p.value == string(sent)
	})
}
