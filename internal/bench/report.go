package bench

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"shardstream/internal/text"
)

type Result struct {
	Mode             string           `json:"mode"`
	Endpoint         string           `json:"endpoint"`
	Stream           string           `json:"stream,omitempty"`
	Shards           int              `json:"shards,omitempty"`
	Connections      int              `json:"connections"`
	Size             int              `json:"size"`            // bytes of data per record
	Batch            int              `json:"batch,omitempty"` // records in a call
	Rate             float64          `json:"rate,omitempty"`  // target rate in records per second
	Seconds          float64          `json:"seconds"`
	Requests         int64            `json:"requests"`
	Records          int64            `json:"records"`
	Bytes            int64            `json:"bytes"` // of data
	RecordsPerSecond float64          `json:"recordsPerSecond"`
	MBPerSecond      float64          `json:"mbPerSecond"`         // 1 MB is 1,000,000 bytes
	Latency          Latency          `json:"latency"`             // of a request
	OfCeiling        float64          `json:"ofCeiling,omitempty"` // RecordsPerSecond as a share of the ceiling's
	EndToEnd         *Arrivals        `json:"endToEnd,omitempty"`
	Subscriptions    int              `json:"subscriptions,omitempty"`
	Errors           map[string]int64 `json:"errors"`                 // by code
	ErrorMessage     string           `json:"errorMessage,omitempty"` // of one failed call
	Verified         *Verified        `json:"verified,omitempty"`

	// Acknowledgements is set for a queue. Requests and Latency then describe the receives, and
	// one acknowledgement follows each receive.
	Acknowledgements *Latency `json:"acknowledgements,omitempty"`

	failure error // why the measurement as a whole failed
}

// Latency is a distribution of times, in milliseconds.
type Latency struct {
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`
}

// Arrivals describes how many records reached the readers, and how long after their puts.
type Arrivals struct {
	Records int64   `json:"records"`
	Latency Latency `json:"latency"`
}

func (s *Stream) result(mode string, connections int, took time.Duration) *Result {
	return &Result{Mode: mode, Endpoint: s.Endpoint, Stream: s.Name, Shards: len(s.shards), Connections: connections, Seconds: took.Seconds()}
}

// finish adds the figures of the requests, which must have ended, and computes the rates.
func (r *Result) finish(requests *tally) {
	r.Requests, r.Latency = requests.count(), requests.latency()
	r.Errors, r.ErrorMessage = requests.errors, requests.message
	if r.Seconds > 0 {
		r.RecordsPerSecond = float64(r.Records) / r.Seconds
		r.MBPerSecond = float64(r.Bytes) / 1e6 / r.Seconds
	}
}

// Err returns why the measurement failed, nil if it succeeded.
func (r *Result) Err() error {
	switch {
	case r.failure != nil:
		return r.failure
	case r.Verified != nil && !r.Verified.OK:
		return errors.New("the records in the stream differ from those that were acknowledged")
	case r.Records == 0:
		return fmt.Errorf("no request succeeded: %s", r.errorList())
	}
	return nil
}

func (r *Result) errorList() string {
	if len(r.Errors) == 0 {
		return "none"
	}
	var list []string
	for _, code := range slices.Sorted(maps.Keys(r.Errors)) {
		list = append(list, fmt.Sprintf("%s %s", text.Count(r.Errors[code]), code))
	}
	if r.ErrorMessage != "" {
		list = append(list, "such as: "+text.Printable([]byte(r.ErrorMessage)))
	}
	return strings.Join(list, ", ")
}

// Print writes the result as text.
func (r *Result) Print(w io.Writer) {
	perSecond := func(n int64) int64 { return int64(float64(n) / max(r.Seconds, 1e-9)) }
	fmt.Fprint(w, r.Mode)
	if r.Batch > 0 {
		fmt.Fprintf(w, " of %d", r.Batch)
	}
	fmt.Fprintf(w, ": %s", r.Endpoint)
	if r.Stream != "" {
		fmt.Fprintf(w, ", stream %s, %d shards", r.Stream, r.Shards)
	}
	fmt.Fprintf(w, ", %d connections, %s B records, %.1f s\n", r.Connections, text.Count(r.Size), r.Seconds)
	fmt.Fprintf(w, "  records     %12s  %10s/s  %11s/s\n", text.Count(r.Records), text.Count(perSecond(r.Records)), text.Bytes(perSecond(r.Bytes)))
	if r.Acknowledgements != nil {
		calls := fmt.Sprintf("%12s  %10s/s", text.Count(r.Requests), text.Count(perSecond(r.Requests)))
		fmt.Fprintf(w, "  receive     %s  ms: %s\n  acknowledge %s  ms: %s\n", calls, r.Latency, calls, r.Acknowledgements)
		fmt.Fprint(w, "  verified    every record came once\n")
	} else {
		fmt.Fprintf(w, "  requests    %12s  %10s/s\n", text.Count(r.Requests), text.Count(perSecond(r.Requests)))
		fmt.Fprintf(w, "  latency ms  %s\n", r.Latency)
	}
	if r.OfCeiling > 0 {
		fmt.Fprintf(w, "  of ceiling  %.1f %%\n", 100*r.OfCeiling)
	}
	if r.EndToEnd != nil {
		to := "get"
		if r.Subscriptions > 0 {
			to = fmt.Sprintf("event at %s subscriptions", text.Count(r.Subscriptions))
		}
		fmt.Fprintf(w, "  put to %s  %s  (%s records arrived)\n", to, r.EndToEnd.Latency, text.Count(r.EndToEnd.Records))
	}
	fmt.Fprintf(w, "  errors      %s\n", r.errorList())
	if v := r.Verified; v != nil {
		fmt.Fprint(w, "  verified    "+v.String()+"\n")
		for _, example := range v.Examples {
			fmt.Fprint(w, "    "+example+"\n")
		}
	}
}

// String formats the percentiles as "p50 0.42  p90 …".
func (l Latency) String() string {
	return fmt.Sprintf("p50 %.2f  p90 %.2f  p99 %.2f  p99.9 %.2f  max %.2f", l.P50, l.P90, l.P99, l.P999, l.Max)
}
