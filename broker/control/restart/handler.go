package restart

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

const (
	maxWait    = time.Hour
	maxCatchUp = 30 * 24 * time.Hour
	// checkEvery is how long all requests share one verdict. The port is not authenticated, so the
	// number of requests must not decide how often the broker examines its shards.
	checkEvery   = 100 * time.Millisecond
	writeTimeout = 10 * time.Second

	// The brokers take turns of turnLength, and release waiting requests only in the first turnOpen of
	// their turn. In the rest of the turn, the next broker learns that this broker is stopping.
	turnLength = 2 * time.Second
	turnOpen   = 500 * time.Millisecond
)

// hasTurn reports whether the broker may release waiting requests now. The check reserves nothing, so
// without turns, brokers that are asked at the same moment would all answer "safe" and stop together.
func hasTurn(f Facts) bool {
	if f.State == nil {
		return true
	}
	var brokers, position int64
	for _, b := range f.State.Brokers() {
		if b.NodeId == f.Node {
			position = brokers
		}
		if b.State != pb.BrokerState_BROKER_STATE_GONE {
			brokers++
		}
	}
	if brokers < 2 {
		return true
	}
	length := turnLength.Milliseconds()
	isOwnTurn := (f.NowMs/length)%brokers == position
	isOpen := f.NowMs%length < turnOpen.Milliseconds()
	return isOwnTurn && isOpen
}

// Handler serves GET /v1/restart-check. It changes nothing.
type Handler struct {
	Facts    func() Facts
	Stopping <-chan struct{} // ends all waits when it is closed

	mu      sync.Mutex // guards the fields below
	expires time.Time
	verdict Verdict
	turn    bool
}

// ServeHTTP answers 200 if a restart is safe, and 503 if not. With ?wait=DURATION, it first waits until
// a restart is safe and the broker has its turn, or until the time is up.
// With &catch-up=DURATION, the wait begins again while a running broker that it needs is catching up, for that long at most.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	wait, waitErr := parameter(r, "wait", maxWait)
	catchUp, catchUpErr := CatchUpLimit(r)
	if err := errors.Join(waitErr, catchUpErr); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	// The server's own deadline is shorter than most waits.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(wait + catchUp + writeTimeout))
	ctx, cancel := context.WithTimeout(r.Context(), wait+catchUp)
	defer cancel()
	verdict := h.await(ctx, wait)
	w.Header().Set("Content-Type", "application/json")
	if !verdict.Safe {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(verdict) // fails only if the client is gone
}

// CatchUpLimit returns a request's parameter catch-up, or 0.
func CatchUpLimit(r *http.Request) (time.Duration, error) {
	return parameter(r, "catch-up", maxCatchUp)
}

func parameter(r *http.Request, name string, most time.Duration) (time.Duration, error) {
	if !r.URL.Query().Has(name) {
		return 0, nil
	}
	d, err := time.ParseDuration(r.URL.Query().Get(name))
	if err != nil || d < 0 || d > most {
		return 0, fmt.Errorf("%s: want a time from 0s to %v, such as 300s", name, most)
	}
	return d, nil
}

func (h *Handler) await(ctx context.Context, wait time.Duration) Verdict {
	began := time.Now()
	for {
		verdict, turn := h.check()
		if verdict.awaitsCatchUp {
			began = time.Now()
		}
		if (verdict.Safe && turn) || ctx.Err() != nil || time.Since(began) >= wait {
			return verdict
		}
		select {
		case <-time.After(checkEvery):
		case <-ctx.Done():
		case <-h.Stopping:
			return verdict
		}
	}
}

func (h *Handler) check() (_ Verdict, turn bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !time.Now().Before(h.expires) {
		f := h.Facts()
		h.verdict, h.turn = Check(f), hasTurn(f)
		h.expires = time.Now().Add(checkEvery)
	}
	return h.verdict, h.turn
}
