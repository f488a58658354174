package function

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
)

const (
	runtimeHost = "127.0.0.1"
	version     = "$LATEST"
)

// ask is a request of a process for its next event.
type ask struct {
	call chan *call
	gone <-chan struct{} // closed if the process has closed the connection
}

// answer is a result that a process has sent.
type answer struct {
	id     string
	result result
	known  chan bool // receives whether id is the current call
}

// runtimeAPI returns Lambda's runtime API for one process. The patterns have a host, because a web
// page whose domain points to this machine sends no Origin with a GET.
func (p *process) runtimeAPI() http.Handler {
	const base = runtimeHost + "/2018-06-01/runtime/"
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+base+"invocation/next", p.serveNext)
	mux.HandleFunc("POST "+base+"invocation/{id}/response", func(w http.ResponseWriter, req *http.Request) { p.serveAnswer(w, req, false) })
	mux.HandleFunc("POST "+base+"invocation/{id}/error", func(w http.ResponseWriter, req *http.Request) { p.serveAnswer(w, req, true) })
	mux.HandleFunc("POST "+base+"init/error", p.serveInitError)
	return mux
}

func (p *process) serveNext(w http.ResponseWriter, req *http.Request) {
	a := &ask{make(chan *call, 1), req.Context().Done()}
	send(p, p.asks, a)
	select {
	case c := <-a.call:
		h := w.Header()
		h.Set("Content-Type", "application/json")
		h.Set("Content-Length", strconv.Itoa(len(c.event)))
		h.Set("Lambda-Runtime-Aws-Request-Id", c.id)
		h.Set("Lambda-Runtime-Deadline-Ms", strconv.FormatInt(c.deadline.UnixMilli(), 10))
		h.Set("Lambda-Runtime-Invoked-Function-Arn", c.arn)
		// X-Ray's SDKs need a trace, and send nothing for a trace that is not sampled.
		h.Set("Lambda-Runtime-Trace-Id", fmt.Sprintf("Root=1-%08x-%024x;Parent=%016x;Sampled=0", c.deadline.Unix(), rand.Uint64(), rand.Uint64()))
		_, _ = w.Write(c.event) // if this fails, the call ends with the process or its timeout
	case <-a.gone:
	}
}

func (p *process) serveAnswer(w http.ResponseWriter, req *http.Request, failed bool) {
	body, err := io.ReadAll(io.LimitReader(req.Body, maxPayload+1))
	if err != nil {
		panic(http.ErrAbortHandler) // a part of a response is no result
	}
	a, status := answer{req.PathValue("id"), result{body, failed}, make(chan bool, 1)}, http.StatusAccepted
	if len(body) > maxPayload {
		_, _ = io.Copy(io.Discard, req.Body) // a client reads the status only after it has sent everything
		a.result = failure("Function.ResponseSizeTooLarge", fmt.Sprintf("A response can have at most %d bytes.", maxPayload))
		status = http.StatusRequestEntityTooLarge
	} else if kind := req.Trailer.Get("Lambda-Runtime-Function-Error-Type"); kind != "" {
		a.result = failure(kind, "The handler failed while it sent its response.")
	}
	send(p, p.answers, a)
	if !<-a.known {
		status = http.StatusBadRequest
	}
	w.WriteHeader(status)
}

func (p *process) serveInitError(w http.ResponseWriter, req *http.Request) {
	var e struct{ ErrorType, ErrorMessage string }
	_ = json.NewDecoder(io.LimitReader(req.Body, maxPayload)).Decode(&e) // the members are optional
	send(p, p.initErrors, fmt.Errorf("%.100s: %.1000s", cmp.Or(e.ErrorType, "init error"), cmp.Or(e.ErrorMessage, "see its output")))
	w.WriteHeader(http.StatusAccepted)
}

// send passes a request to the owner of a process. It aborts the request if the process ends first.
func send[T any](p *process, to chan<- T, request T) {
	select {
	case to <- request:
	case <-p.ended:
		panic(http.ErrAbortHandler)
	}
}

// Terminal shows the output of handlers. Runtime clients end the lines of a stack trace with a carriage
// return, so on a terminal each line would overwrite the previous line.
type Terminal struct{ Out io.Writer }

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

func (t Terminal) Write(b []byte) (int, error) {
	_, err := io.WriteString(t.Out, lineEnds.Replace(string(b)))
	return len(b), err
}

func region() string {
	return cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), "us-east-1")
}

// functionARN returns the ARN for the name in a request, which may be an ARN already.
func (r *Runner) functionARN(name, qualifier string) string {
	if !strings.HasPrefix(name, "arn:") {
		name = "arn:aws:lambda:" + region() + ":" + cmp.Or(r.Account, "000000000000") + ":function:" + name
	}
	return strings.TrimSuffix(name+":"+qualifier, ":")
}

// functionName returns the name in a function's ARN.
func functionName(arn string) string {
	_, qualified, _ := strings.Cut(arn, ":function:")
	name, _, _ := strings.Cut(qualified, ":")
	return name
}

// environment returns Lambda's variables and those of this process. Of two with one name, the later counts.
func (r *Runner) environment(runtimeAPI string) []string {
	dir, _ := os.Getwd() // a client that needs the directory names the missing variable
	defaults := []string{
		"AWS_LAMBDA_FUNCTION_VERSION=" + version,
		"AWS_LAMBDA_FUNCTION_MEMORY_SIZE=1024",
		"AWS_LAMBDA_INITIALIZATION_TYPE=on-demand",
		"AWS_LAMBDA_LOG_GROUP_NAME=/aws/lambda/" + r.Name,
		"AWS_LAMBDA_LOG_STREAM_NAME=" + runtimeAPI,
		"AWS_REGION=" + region(),
		"AWS_DEFAULT_REGION=" + region(),
		"LAMBDA_TASK_ROOT=" + dir,
		"_HANDLER=" + r.Args[len(r.Args)-1], // the client for Node.js ignores its argument
	}
	// With AWS_LAMBDA_MAX_CONCURRENCY, a client would ask for several events at a time.
	inherited := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "AWS_LAMBDA_MAX_CONCURRENCY=") })
	return slices.Concat(defaults, inherited, []string{"AWS_LAMBDA_FUNCTION_NAME=" + r.Name, "AWS_LAMBDA_RUNTIME_API=" + runtimeAPI})
}
