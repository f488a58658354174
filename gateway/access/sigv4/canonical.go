package sigv4

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"path"
	"slices"
	"strings"
)

// The canonical request:
//
//	METHOD \n
//	path, without dot segments and double slashes, escaped a second time \n
//	query, decoded, escaped again and sorted, without X-Amz-Signature \n
//	name:value \n                 for each signed header
//	\n
//	SignedHeaders \n
//	hash of the body

// SignedHeaders may repeat a name. Without these limits, a head of 64 KiB could expand to a canonical
// request of 512 MiB.
const (
	maxSignedFields = 128
	maxCanonical    = 128 << 10
)

// appendCanonical writes the canonical request to w.canonical. It returns false if no
// signature can be valid, because of an invalid field name, the wrong hash of the body, or its size.
func (w *work) appendCanonical(r *Request) bool {
	if bytes.Count(w.signed, []byte{';'}) >= maxSignedFields {
		return false
	}
	b := append(w.canonical[:0], r.Method...)
	b = append(b, '\n')
	b = appendPath(b, r.Path)
	b = append(b, '\n')
	if len(w.params) > 0 {
		b = appendQuery(b, w.params, w.query)
	}
	b = append(b, '\n')
	for rest, more := w.signed, true; more; {
		var name []byte
		name, rest, more = bytes.Cut(rest, []byte{';'})
		if !isFieldName(name) || len(b) > maxCanonical {
			return false
		}
		b = appendField(b, r.Fields, name)
	}
	b = append(b, '\n')
	b = append(b, w.signed...)
	b = append(b, '\n')
	b, ok := w.appendHash(b, r)
	w.canonical = b
	return ok
}

// appendHash appends the hash of the body. If the request names a hash, appendHash returns false unless that hash is correct. So
// it refuses UNSIGNED-PAYLOAD, which would let an attacker change the body, and with it the name of the stream.
func (w *work) appendHash(dst []byte, r *Request) ([]byte, bool) {
	from := len(dst)
	dst, said := r.Fields.Append(dst, fieldHash, 0)
	if !said && w.query {
		var value string
		value, said = w.find(queryHash)
		dst = append(dst, value...)
	}
	var text [2 * sha256.Size]byte
	sum := sha256.Sum256(r.Body)
	copy(sum[:], r.BodyHash) // replaces the sum only if BodyHash is set
	hex.Encode(text[:], sum[:])
	if said {
		return dst, bytes.Equal(dst[from:], text[:])
	}
	return append(dst, text[:]...), true
}

// appendField appends "name:value\n". If there are several fields with this name, it joins
// their values with commas. If there is none, the value is empty.
func appendField(dst []byte, fields Fields, name []byte) []byte {
	dst = append(dst, name...)
	dst = append(dst, ':')
	if bytes.Equal(name, fieldAuthority) {
		name = fieldHost
	}
	for i := 0; ; i++ {
		from := len(dst)
		if i > 0 {
			dst = append(dst, ',')
		}
		begin := len(dst)
		var there bool
		dst, there = fields.Append(dst, name, i)
		if !there {
			return append(dst[:from], '\n')
		}
		dst = dst[:begin+fold(dst[begin:])]
	}
}

// fold trims a value, and replaces each run of spaces and tabs by one space. It works in
// place and returns the new length.
func fold(b []byte) (n int) {
	blank := false
	for _, c := range b {
		if c == ' ' || c == '\t' {
			blank = n > 0
			continue
		}
		if blank {
			b[n] = ' '
			n++
			blank = false
		}
		b[n] = c
		n++
	}
	return n
}

// isFieldName reports whether name is a valid name of a header field, in lower case. Names
// from the query could contain any characters, even line breaks.
func isFieldName(name []byte) bool {
	if bytes.Equal(name, fieldAuthority) {
		return true
	}
	for _, c := range name {
		if c <= ' ' || c >= 0x7f || c == ':' || ('A' <= c && c <= 'Z') {
			return false
		}
	}
	return len(name) > 0
}

// appendPath appends the canonical form of a path, which must still have the client's escapes.
func appendPath(dst []byte, sent string) []byte {
	if sent == "/" { // that of each put and read
		return append(dst, '/')
	}
	clean := path.Clean("/" + sent)
	if _, last := path.Split(sent); clean != "/" && (last == "" || last == "." || last == "..") {
		clean += "/"
	}
	return append(dst, strings.ReplaceAll(escape(clean), "%2F", "/")...)
}

// appendQuery appends the canonical query. signed means that the query has the signature,
// which appendQuery omits.
func appendQuery(dst []byte, params []param, signed bool) []byte {
	escaped := make([]param, 0, len(params))
	for _, p := range params {
		if signed && p.name == querySignature {
			continue
		}
		escaped = append(escaped, param{escape(p.name), escape(p.value)})
	}
	slices.SortFunc(escaped, func(a, b param) int {
		return cmp.Or(strings.Compare(a.name, b.name), strings.Compare(a.value, b.value))
	})
	for i, p := range escaped {
		if i > 0 {
			dst = append(dst, '&')
		}
		dst = append(dst, p.name...)
		dst = append(dst, '=')
		dst = append(dst, p.value...)
	}
	return dst
}

// escape escapes all characters except the unreserved ones of RFC 3986.
func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
