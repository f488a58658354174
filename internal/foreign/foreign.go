// Package foreign holds text that another server has chosen: the answer of a function, a bucket, a catalog, a key
// service or a forwarding target. Such text can quote a record or a secret, and no pattern can find those later (I31).
//
// A Text prints as Withheld under fmt, slog and JSON, and in the errors that wrap it. Only Reveal and ForOperator
// give it away, so a search for those two names finds each way out.
package foreign

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"strings"
)

// Withheld stands in place of foreign text.
const Withheld = "[withheld]"

// Text is a text with foreign parts. It is an error, so that %w carries it to Reveal; other verbs drop the foreign parts
// permanently. The zero Text is empty.
type Text struct {
	safe string
	full *string // a pointer, because fmt prints an unexported field of a struct without calling its methods
}

// Quote returns a server's text.
func Quote(s string) Text {
	if s == "" {
		return Text{}
	}
	return Text{Withheld, &s}
}

// Own returns a text without foreign parts.
func Own(s string) Text { return Text{safe: s} }

var identifier = regexp.MustCompile(`^[A-Za-z][\w.]{0,63}$`)

// Code returns an error code of a protocol, such as NoSuchBucket. It is redacted only if it is no identifier. Use Quote for the
// type of a function's error: the function's own code chooses that type, and could put a record into it.
func Code(s string) Text {
	if identifier.MatchString(s) {
		return Own(s)
	}
	return Quote(s)
}

// Of returns the text of an error, with its foreign parts. The result does not wrap the error, so errors.Is and errors.As find
// nothing behind it.
func Of(err error) Text { return Text{fmt.Sprint(err), new(Reveal(err))} }

// Error returns the text with Withheld in place of its foreign parts.
func (t Text) Error() string { return t.safe }

func (t Text) MarshalText() ([]byte, error) { return []byte(t.safe), nil }

// hidden withholds the whole text of an error. errors.Is and errors.As still find the error.
type hidden struct{ cause *error }

func (hidden) Error() string   { return Withheld }
func (h hidden) Unwrap() error { return *h.cause }

// OfCall withholds the error of an HTTP client or an SDK, because those quote answers that they can't parse.
// A failure of the connection stays readable.
func OfCall(err error) error {
	if err == nil || errors.As(err, new(*net.OpError)) || errors.As(err, new(*net.DNSError)) ||
		errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError)) {
		return err
	}
	for _, local := range []error{context.Canceled, context.DeadlineExceeded, io.EOF, io.ErrUnexpectedEOF, http.ErrSchemeMismatch} {
		if errors.Is(err, local) {
			return err
		}
	}
	if slow, ok := errors.AsType[net.Error](err); ok && slow.Timeout() {
		return err
	}
	return hidden{&err}
}

// Reveal returns an error's text with its foreign parts. The caller must know that its reader may see records.
func Reveal(err error) string {
	var causes []error
	switch e := err.(type) {
	case Text:
		if e.full != nil {
			return *e.full
		}
	case hidden:
		return Reveal(*e.cause)
	case interface{ Unwrap() error }:
		causes = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		causes = e.Unwrap()
	}
	// A wrapping error's text contains the redacted text of each cause. Replace those, in order, with the revealed texts.
	done, rest := "", fmt.Sprint(err)
	for _, cause := range causes {
		if cause == nil {
			continue
		}
		if before, after, found := strings.Cut(rest, cause.Error()); found {
			done, rest = done+before+Reveal(cause), after
		}
	}
	return done + rest
}

type forOperator struct{ Text }

// ForOperator returns a log's value for an error. Only a handler with RevealAttr shows its foreign parts.
func ForOperator(err error) slog.Value { return slog.AnyValue(forOperator{Of(err)}) }

// RevealAttr is the ReplaceAttr of the handler that writes to the process's stderr.
func RevealAttr(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindAny {
		if v, ok := a.Value.Any().(forOperator); ok {
			a.Value = slog.StringValue(Reveal(v.Text))
		}
	}
	return a
}
