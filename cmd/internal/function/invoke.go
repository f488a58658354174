// Package function serves Lambda's Invoke with processes that run an unchanged handler.
//
// The handler's runtime client asks for events at Lambda's runtime API. Each process has its own
// port for that API, and one goroutine that owns the process and its current call.
package function

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
	"uuid"
)

const (
	maxPayload = 6 << 20 // Lambda's limit for an event and for a response
	maxWaiting = 64      // calls that wait for a process
)

// Runner runs the processes of one handler. Serve may be called once.
type Runner struct {
	Args           []string
	Name           string // the only function that may be called
	Account        string // in the function's ARN; may be empty
	Processes      int
	Timeout        time.Duration // for one call
	StartTimeout   time.Duration // until a new process asks for its first event
	Patience       time.Duration // how long a call waits for a free process
	Stdout, Stderr io.Writer     // shared by all processes
	Guard          io.Writer     // the input of child.Guard
	Log            *slog.Logger

	calls      chan *call    // unbuffered: only a process that waits for an event receives
	admitted   chan struct{} // has an element for each call that runs or waits
	startFails atomic.Bool   // the latest start of a process has failed
}

// call is one invocation. The process that receives it sends exactly one result.
type call struct {
	id, arn  string
	event    []byte
	deadline time.Time
	done     chan result
}

type result struct {
	body   []byte
	failed bool
}

// failure returns a function error in the form that runtime clients use.
func failure(kind, message string) result {
	body, _ := json.Marshal(map[string]string{"errorType": kind, "errorMessage": message}) // strings can't fail
	return result{body, true}
}

// Serve starts the processes, calls ready when all of them wait for events, and serves Invoke until ctx
// ends. It then lets the running calls finish. It fails if a process can't start the first time.
func (r *Runner) Serve(ctx context.Context, l net.Listener, ready func()) error {
	defer l.Close()
	r.calls, r.admitted = make(chan *call), make(chan struct{}, r.Processes+maxWaiting)
	ctx, stop := context.WithCancel(ctx)
	var owners sync.WaitGroup
	defer owners.Wait()
	defer stop()

	// One process starts before the others, so that a broken handler prints its error only once.
	started := make(chan error, r.Processes)
	for _, n := range []int{1, r.Processes - 1} {
		for range n {
			owners.Go(func() { r.keepRunning(ctx, started) })
		}
		for range n {
			if err := <-started; err != nil {
				return err
			}
		}
	}

	mux := http.NewServeMux()
	mux.HandleFunc("POST /2015-03-31/functions/{name}/invocations", func(w http.ResponseWriter, req *http.Request) { r.invoke(ctx, w, req) })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		refuse(w, http.StatusNotFound, "UnknownOperationException", "This port serves only POST /2015-03-31/functions/NAME/invocations.")
	})
	server := &http.Server{
		Handler: withoutBrowsers(mux), ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout: time.Minute, WriteTimeout: 2*time.Minute + r.Timeout, IdleTimeout: 5 * time.Minute,
	}
	owners.Go(func() {
		<-ctx.Done()
		limit, cancel := context.WithTimeout(context.Background(), r.Timeout+killAfter)
		defer cancel()
		_ = server.Shutdown(limit) // Close ends the calls of slow clients
		server.Close()
	})
	ready()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// invoke passes an event to a free process, and responds with its result. A status other than 200 means that no handler has
// seen the event. Event source mappings rely on that, and do not count such a call as an attempt (E5).
func (r *Runner) invoke(serving context.Context, w http.ResponseWriter, req *http.Request) {
	if kind := req.Header.Get("X-Amz-Invocation-Type"); kind != "" && kind != "RequestResponse" {
		refuse(w, http.StatusBadRequest, "InvalidParameterValueException", "Only the invocation type RequestResponse is supported.")
		return
	}
	select {
	case r.admitted <- struct{}{}:
		defer func() { <-r.admitted }()
	default:
		r.refuseAsBusy(w)
		return
	}
	event, err := io.ReadAll(io.LimitReader(req.Body, maxPayload+1))
	switch {
	case err != nil:
		refuse(w, http.StatusBadRequest, "InvalidRequestContentException", "The event is incomplete.")
		return
	case len(event) > maxPayload:
		refuse(w, http.StatusRequestEntityTooLarge, "RequestTooLargeException", fmt.Sprintf("An event can have at most %d bytes.", maxPayload))
		return
	case len(event) == 0:
		event = []byte("{}")
	}
	arn := r.functionARN(req.PathValue("name"), req.URL.Query().Get("Qualifier"))
	// The caller would count the event as handled by the other function.
	if called := functionName(arn); called != r.Name {
		refuse(w, http.StatusNotFound, "ResourceNotFoundException",
			fmt.Sprintf("This port serves the function %s, not %.64s. Correct the function's URL, or --name of 'shardstream function'.", r.Name, called))
		return
	}
	c := &call{id: uuid.New().String(), arn: arn, event: event, done: make(chan result, 1)}
	select {
	case r.calls <- c:
	case <-time.After(r.Patience):
		r.refuseAsBusy(w)
		return
	case <-serving.Done():
		refuse(w, http.StatusServiceUnavailable, "ServiceException", "The function is stopping.")
		return
	case <-req.Context().Done():
		panic(http.ErrAbortHandler) // a return would answer 200
	}
	res := <-c.done
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Amzn-Requestid", c.id)
	w.Header().Set("X-Amz-Executed-Version", version)
	if res.failed {
		w.Header().Set("X-Amz-Function-Error", "Unhandled")
	}
	_, _ = w.Write(res.body) // a caller that has left repeats the call
}

func (r *Runner) refuseAsBusy(w http.ResponseWriter) {
	if r.startFails.Load() {
		refuse(w, http.StatusServiceUnavailable, "ServiceException", "The handler fails to start. See the output of 'shardstream function'.")
		return
	}
	refuse(w, http.StatusTooManyRequests, "TooManyRequestsException", "All processes are busy. Give 'shardstream function' a larger -j.")
}

// refuse answers with an error of Lambda's API.
func refuse(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Amzn-Errortype", code)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"message": message}) // fails if the caller has left
}

// withoutBrowsers refuses the requests of web pages. A browser sends Origin with every POST, also if
// the page's own domain points to this machine (DNS rebinding).
func withoutBrowsers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header["Origin"] != nil || req.Header["Sec-Fetch-Site"] != nil {
			refuse(w, http.StatusForbidden, "AccessDeniedException", "Web pages cannot call a function.")
			return
		}
		next.ServeHTTP(w, req)
	})
}
