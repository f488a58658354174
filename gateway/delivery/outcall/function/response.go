package function

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"regexp"

	"shardstream/gateway/delivery/outcall"
	"shardstream/internal/foreign"
)

// unhandled is Lambda's word for all errors of a function.
const unhandled = "Unhandled"

// answer is an HTTP response.
type answer struct {
	status int
	header http.Header
	body   []byte // has more than maxAnswer bytes if it is incomplete
}

// These match the values that Lambda has for X-Amz-Executed-Version and X-Amz-Function-Error. Both headers go into a failure
// record, which has other readers than the stream. So any other text, which could quote a record, is dropped (I31).
var versions, errorKinds = regexp.MustCompile(`^(\d{1,9}|\$LATEST\.PUBLISHED)$`), regexp.MustCompile(`^(Handled|Unhandled)$`)

func (a answer) version() string {
	return cmp.Or(versions.FindString(a.header.Get("X-Amz-Executed-Version")), "$LATEST")
}

func (a answer) success() Result {
	if len(a.body) > maxAnswer {
		r := a.failure(unhandled)
		r.Problem, r.Quote = "the function's response has more than 6 MiB", foreign.Text{}
		return r
	}
	return Result{Outcome: Responded, Body: a.body, Status: a.status, Version: a.version()}
}

func (a answer) failure(kind string) Result {
	problem := "the function failed"
	if a.status != http.StatusOK {
		problem += fmt.Sprint(" with status ", a.status)
	}
	return Result{Outcome: Failed, Problem: problem, Quote: a.cause(), Status: a.status, Version: a.version(), FunctionError: kind}
}

func (a answer) refusal(server string) Result {
	return Result{Outcome: NotReached, Problem: fmt.Sprint(server, " responded with status ", a.status), Quote: a.cause(), Status: a.status}
}

func (a answer) apiError() (code, message string) { return outcall.APIError(a.header, a.body) }

// cause returns what the answer says about an error.
func (a answer) cause() foreign.Text {
	switch code, message := a.apiError(); {
	case a.status/100 == 3:
		return foreign.Own("calls follow no redirect, so give the function its final URL")
	case code == "InvalidSignatureException": // AWS's text quotes the session token
		return foreign.Own(code + ": check the role's keys and region, and the gateway's clock")
	case code+message != "" || bytes.HasPrefix(a.body, []byte("<")): // a page of HTML explains nothing
		return outcall.Quote(code, message)
	}
	return outcall.Quote(string(a.body))
}
