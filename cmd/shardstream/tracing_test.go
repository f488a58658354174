package main

import (
	"encoding/hex"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/tracing"
)

// TestTraceLeadsFromClientToBroker sends a put with a traceparent through a gateway to a broker, and
// reads what both export.
func TestTraceLeadsFromClientToBroker(t *testing.T) {
	const traceID, clientSpan = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	type span struct{ id, text string }
	var mu sync.Mutex
	children, others := make(map[string]span), 0 // by the parent's id
	exported := make(chan struct{}, 1)
	sink := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var in collector.ExportTraceServiceRequest
		if body, _ := io.ReadAll(r.Body); proto.Unmarshal(body, &in) != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("%s gets %q", r.URL, body)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, process := range in.ResourceSpans {
			service := ""
			for _, a := range process.Resource.Attributes {
				if a.Key == "service.name" {
					service = a.Value.GetStringValue()
				}
			}
			for _, s := range process.ScopeSpans[0].Spans {
				if hex.EncodeToString(s.TraceId) != traceID {
					others++
				}
				children[hex.EncodeToString(s.ParentSpanId)] = span{hex.EncodeToString(s.SpanId), service + " " + s.Name}
			}
		}
		select {
		case exported <- struct{}{}:
		default:
		}
	}))
	t.Cleanup(sink.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", sink.URL)
	t.Setenv("OTEL_TRACES_SAMPLER", "parentbased_always_off")
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "10")

	dev := startCommand(t, strings.Fields("dev --ephemeral --listen 127.0.0.1:0 --grpc-listen 127.0.0.1:0 --stream s --journal-budget "+
		"8388608 --disk-reserve 1")...)
	g := startCommand(t, "gateway", "--listen", "127.0.0.1:0", "--http-listen=", "--brokers", dev.printed(`operator: (\S+)`))
	endpoint := g.printed(`(?s)endpoint: (\S+).*ready`)
	const put = `{"StreamName":"s","PartitionKey":"k","Data":"eA=="}`
	callKinesis(t, endpoint, "PutRecord", put) // not sampled
	r, err := http.NewRequest(http.MethodPost, endpoint, strings.NewReader(put))
	must(t, err)
	r.Header = http.Header{
		"X-Amz-Target": {"Kinesis_20131202.PutRecord"}, "Content-Type": {"application/x-amz-json-1.1"},
		"Traceparent": {"00-" + traceID + "-" + clientSpan + "-01"},
	}
	answer, err := http.DefaultClient.Do(r)
	must(t, err)
	answer.Body.Close()

	want := []string{"shardstream-gateway PutRecord", "shardstream-gateway call Append", "shardstream-dev serve Append"}
	for {
		<-exported
		mu.Lock()
		var chain []string
		for s, ok := children[clientSpan]; ok; s, ok = children[s.id] {
			chain = append(chain, s.text)
		}
		foreign := others
		mu.Unlock()
		if len(chain) >= len(want) || foreign > 0 {
			if !slices.Equal(chain, want) || foreign > 0 {
				t.Errorf("got %q and %d spans of other traces, want %q", chain, foreign, want)
			}
			return
		}
	}
}

func TestTracesAreOffUnlessConfigured(t *testing.T) {
	for _, variables := range []string{
		"", "ENDPOINT OTEL_SDK_DISABLED=true", "ENDPOINT OTEL_TRACES_EXPORTER=none", "ENDPOINT OTEL_EXPORTER_OTLP_PROTOCOL=grpc",
	} {
		t.Run(variables, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "")
			t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "")
			for v := range strings.FieldsSeq(strings.Replace(variables, "ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1", 1)) {
				name, value, _ := strings.Cut(v, "=")
				t.Setenv(name, value)
			}
			if tracer, _ := tracing.Open(t.Context(), "test", "", slog.New(slog.DiscardHandler)); tracer != nil {
				t.Error("traces are on")
			}
		})
	}
}
