package catalog

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"shardstream/internal/foreign"
)

// Error is an answer other than success.
type Error struct {
	Status  int
	Type    string
	Message foreign.Text
	server  string // who has answered
}

func (e *Error) Error() string {
	return oneLine("%s responded with %d %v %v", e.server, e.Status, foreign.Code(e.Type), e.Message)
}

func (e *Error) Unwrap() []error { return []error{foreign.Code(e.Type), e.Message} }

func oneLine(format string, args ...any) string {
	return strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " ")
}

// parseError knows the formats of catalogs, of OAuth2 and of AWS's front ends. Proxies use others.
func parseError(server string, status int, body []byte, secret string) *Error {
	var answer struct {
		Error       json.RawMessage
		Description string `json:"error_description"`
		Message     string
	}
	var e struct{ Type, Message string }
	_ = json.Unmarshal(body, &answer)
	if json.Unmarshal(answer.Error, &e.Type) != nil {
		_ = json.Unmarshal(answer.Error, &e)
	}
	e.Message = cmp.Or(e.Message, answer.Description, answer.Message)
	if secret != "" {
		hide := strings.NewReplacer(secret, "(secret)", url.QueryEscape(secret), "(secret)")
		e.Type, e.Message = hide.Replace(e.Type), hide.Replace(e.Message)
	}
	return &Error{status, oneLine("%.100s", e.Type), foreign.Quote(oneLine("%.400s", e.Message)), server}
}

// Status returns the HTTP status of an Error, and 0 for other errors.
func Status(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status
	}
	return 0
}

// isUnauthenticated includes 419, with which the protocol reports an expired token.
func isUnauthenticated(status int) bool { return status == http.StatusUnauthorized || status == 419 }

// Refused reports whether the server has declined to carry out a request, for another reason than a conflict.
func Refused(err error) bool {
	status := Status(err)
	// Proxies answer 408 and 499 for requests that they may have passed on.
	return status >= 300 && status < 499 && status != http.StatusConflict && status != http.StatusRequestTimeout
}

// IsPermanent reports whether a call will fail in the same way until somebody changes a setting or a right.
func IsPermanent(err error) bool {
	if a, ok := errors.AsType[*advice](err); ok && a.lasting {
		return true
	}
	return Refused(err) && Status(err) != http.StatusTooManyRequests
}

// advice adds the cure to an error.
type advice struct {
	error
	cure    string
	lasting bool // even if the status does not show it
}

func (a *advice) Error() string { return a.error.Error() + "; " + a.cure }
func (a *advice) Unwrap() error { return a.error }

const (
	checkGrant   = "check catalog.credential (ID:SECRET), catalog.scope and catalog.token-url in the role"
	checkAccess  = "check catalog.token, catalog.credential or catalog.sigv4 in the role, and its permissions in the catalog"
	checkAddress = "check catalog.url, which ends before /v1, and catalog.warehouse or catalog.default-warehouse in the role, or the --iceberg flags"
)

// adviseOnSetup adds a fix to an error that a wrong setting causes in a call for a token or for the catalog's configuration.
func adviseOnSetup(err error, cure string) error {
	e, ok := errors.AsType[*Error](err)
	if !ok || errors.As(err, new(*advice)) {
		return err
	}
	isOtherServer := e.Status < http.StatusBadRequest || e.Status == http.StatusNotImplemented
	// Nessie responds to an unknown warehouse with 500.
	isUnknownWarehouse := e.Status == http.StatusInternalServerError && unknownWarehouse.MatchString(foreign.Reveal(e.Message))
	if IsPermanent(err) || isOtherServer || isUnknownWarehouse {
		return &advice{err, cure, true}
	}
	return err
}

var unknownWarehouse = regexp.MustCompile(`(?i)warehouse.*not known`)

func adviseOnConnection(err error) error {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &advice{err, "check the host's name, or name the certificate's CA in the gateway's SSL_CERT_FILE", true}
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return &advice{err, "begin the URL with http://", true}
	}
	return foreign.OfCall(err)
}
