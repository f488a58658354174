package load

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"math"
	"net"
	"net/http"
	"strings"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
)

// failEvery is the number of records among which one fails once, and one is poison for a mapping that can discard.
const failEvery = 500

type event struct {
	Records []struct {
		EventID string
		Kinesis struct {
			PartitionKey, SequenceNumber string
			Data                         []byte
		}
	}
	ShardID                string
	Window                 struct{ Start time.Time }
	State                  judge.Sum
	IsFinalInvokeForWindow bool
}

// hold makes one call slow.
type hold struct {
	caller  chan string // capacity 1
	release <-chan struct{}
}

// Functions returns the server of the mappings' functions. It speaks Lambda's Invoke.
func (l *Load) Functions() http.Handler {
	mux := http.NewServeMux()
	for _, m := range l.Mappings {
		mux.HandleFunc("POST /2015-03-31/functions/"+m.Name+"/invocations", m.invoke)
	}
	return mux
}

func (m *Mapping) invoke(w http.ResponseWriter, r *http.Request) {
	var e event
	gateway, _, _ := net.SplitHostPort(r.RemoteAddr)
	if refuses := m.refuses.Load(); json.NewDecoder(r.Body).Decode(&e) != nil || refuses != nil && (*refuses)(gateway) {
		w.WriteHeader(http.StatusBadGateway) // costs no attempt
		return
	}
	call := judge.Call{
		Shard: e.ShardID, Gateway: gateway, Final: e.IsFinalInvokeForWindow, StartMs: e.Window.Start.UnixMilli(), State: e.State,
	}
	for _, record := range e.Records {
		k := record.Kinesis
		call.Shard, _, _ = strings.Cut(record.EventID, ":")
		call.Records = append(call.Records, judge.Record{Sequence: k.SequenceNumber, Key: k.PartitionKey, Value: shortened(k.Data)})
	}
	end := m.begin(&call)
	if h := m.hold.Swap(nil); h != nil {
		h.caller <- gateway
		<-h.release // a real handler does not notice either that its caller has hung up
	}
	if release := m.hangsUntil.Load(); release != nil {
		<-*release
	}
	_ = wait.For(r.Context(), 20*time.Millisecond)
	end() // before the answer, which allows the next call
	answer := object{"state": e.State.With(call.Records[:call.Done])}
	switch {
	case call.Done == len(call.Records):
	case call.Done > 0:
		answer["batchItemFailures"] = []object{{"itemIdentifier": call.Records[call.Done].Sequence}}
	default: // as from AWS's runtime interface emulator, which sets no header
		answer = object{"errorType": "ValueError", "errorMessage": "a bad record", "stackTrace": []string{}}
	}
	_ = json.NewEncoder(w).Encode(answer) // the gateway may be gone
}

// begin decides how far a call gets, and records it.
func (m *Mapping) begin(call *judge.Call) (end func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range call.Records {
		if lot := crc32.ChecksumIEEE([]byte(r.Value)) % failEvery; lot == 0 && m.seen.Attempts > 0 || lot == 1 && !m.failed[r.Value] {
			m.failed[r.Value] = true
			break
		}
		call.Done++
	}
	i := len(m.seen.Calls)
	call.From, call.To = m.l.Now(), math.MaxInt64
	m.seen.Calls = append(m.seen.Calls, *call)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.seen.Calls[i].To = m.l.Now()
	}
}

// Hold waits for the function's next call, and returns the address of its gateway. That call lasts until ctx ends.
func (m *Mapping) Hold(ctx context.Context) (gateway string, _ error) {
	h := &hold{make(chan string, 1), ctx.Done()}
	m.hold.Store(h)
	select {
	case gateway = <-h.caller:
		return gateway, nil
	case <-ctx.Done():
		return "", fmt.Errorf("no gateway calls the function %s: %w", m.Name, context.Cause(ctx))
	}
}

// Hang makes all further calls of the function last until ctx ends.
func (m *Mapping) Hang(ctx context.Context) {
	release := ctx.Done()
	m.hangsUntil.Store(&release)
}

// Refuse keeps the calls of some gateways from the function, as a broken proxy would.
func (m *Mapping) Refuse(which func(gateway string) bool) (end func()) {
	m.refuses.Store(&which)
	return func() { m.refuses.Store(nil) }
}
