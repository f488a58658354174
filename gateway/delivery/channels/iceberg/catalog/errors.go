package catalog

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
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
	if _ = json.Unmarshal(body, &answer); json.Unmarshal(answer.Error, &e.Type) != nil {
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
	checkURL       = "check catalog.url in the role, or --iceberg-catalog; it ends before /v1"
	checkTokenURL  = "check catalog.token-url in the role"
	checkWarehouse = "set catalog.warehouse or catalog.default-warehouse in the role, or --iceberg-warehouse or --iceberg-default-warehouse"
)

// unexplained returns the Error in err, unless err has its cure already.
func unexplained(err error) (*Error, bool) {
	if _, ok := errors.AsType[*advice](err); ok {
		return nil, false
	}
	return errors.AsType[*Error](err)
}

// wrongAddress reports whether the answer seems to come from another kind of server, or another path.
func (e *Error) wrongAddress() bool {
	return e.Status < 400 || e.Status == http.StatusNotFound || e.Status == http.StatusMethodNotAllowed
}

func adviseOnConnection(err error) error {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &advice{err, "check the host's name, or name the certificate's CA in the gateway's SSL_CERT_FILE", true}
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return &advice{err, "begin the URL with http://", true}
	}
	return foreign.OfCall(err)
}

func adviseOnGrant(err error) error {
	switch e, ok := unexplained(err); {
	case !ok:
	case e.Type == "invalid_scope":
		return &advice{err, "set catalog.scope in the role; Polaris needs PRINCIPAL_ROLE:ALL", true}
	case e.wrongAddress() || e.Status == http.StatusNotImplemented:
		return &advice{err, checkTokenURL, true}
	case IsPermanent(err):
		return &advice{err, "check catalog.credential (ID:SECRET) and catalog.scope in the role", true}
	}
	return err
}

func (c Config) adviseOnAccess(err error) error {
	status, cure := Status(err), ""
	switch {
	case !isUnauthenticated(status) && status != http.StatusForbidden:
		return err
	case c.SigningName != "":
		cure = "check the permissions of the role's keys, and catalog.sigv4 and catalog.sigv4-region"
	case c.Token == "" && c.Credential == "":
		cure = "set catalog.token, catalog.credential or catalog.sigv4 in the role"
	case status == http.StatusForbidden:
		cure = "grant this permission to the role's user in the catalog"
	case c.Token != "":
		cure = "replace catalog.token in the role, or set catalog.credential for tokens that renew"
	default:
		cure = "the catalog refuses a new token, so check catalog.token-url and catalog.scope in the role"
	}
	return &advice{err, cure, true}
}

func adviseOnConfig(err error) error {
	switch e, ok := unexplained(err); {
	case !ok:
	case strings.Contains(strings.ToLower(e.Type+foreign.Reveal(e.Message)), "warehouse"):
		// Nessie answers an unknown name with 500.
		return &advice{err, checkWarehouse, e.Status == http.StatusInternalServerError && strings.Contains(foreign.Reveal(e.Message), "not known")}
	case e.wrongAddress():
		return &advice{err, checkURL, true}
	case IsPermanent(err):
		return &advice{err, checkWarehouse, true}
	}
	return err
}
