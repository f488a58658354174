package sigv4

import "bytes"

// Unverified is what a request says about its signature. Only a verification proves it.
type Unverified struct {
	AccessKey string
	Signature [64]byte // hexadecimal; a valid signature has only one spelling
	Presigned bool     // the query has the signature
	// SignsAttempt means that the signature covers the SDK's invocation id and attempt number.
	SignsAttempt bool
}

// UnverifiedOf returns the parts of a request's signature that it can parse.
func UnverifiedOf(query string, fields Fields) Unverified {
	w := works.Get().(*work)
	defer works.Put(w)
	w.reset()
	w.read(&Request{Query: query, Fields: fields})
	key, _, _ := bytes.Cut(w.credential, []byte{'/'})
	c := Unverified{AccessKey: string(key), Presigned: w.query}
	copy(c.Signature[:], w.signature)
	c.SignsAttempt = w.signs([]byte("amz-sdk-invocation-id")) && w.signs([]byte("amz-sdk-request"))
	return c
}
