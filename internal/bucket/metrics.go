package bucket

import (
	"errors"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
)

type trafficMetrics struct{ requests, bytes *prometheus.CounterVec }

// traffic belongs to the process, because each reload of the delivery roles replaces their clients.
var traffic = trafficMetrics{
	requests: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "shardstream_object_store_requests_total",
		Help: "Requests to S3 servers, including retries. `use` is archive or delivery. `result` is ok, refused (a status from 300 to 499), throttled, stalled or failed.",
	}, []string{"use", "operation", "result"}),
	bytes: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "shardstream_object_store_bytes_total",
		Help: "Bytes in the bodies of requests to S3 servers and of their responses. `direction` is sent or received.",
	}, []string{"use", "operation", "direction"}),
}

// Collectors returns the metrics of this process's requests to S3 servers.
func Collectors() []prometheus.Collector {
	for _, p := range []policy{archivePolicy, deliveryPolicy} { // so that the first upload shows as an increase
		traffic.requests.WithLabelValues(p.use, "PutObject", "ok")
		traffic.bytes.WithLabelValues(p.use, "PutObject", "sent")
	}
	return []prometheus.Collector{traffic.requests, traffic.bytes}
}

func (m trafficMetrics) addBytes(use, operation, direction string, bytes int) {
	if bytes > 0 {
		m.bytes.WithLabelValues(use, operation, direction).Add(float64(bytes))
	}
}

func (m trafficMetrics) addRequest(use, operation string, status int, err error) {
	result := "ok"
	switch {
	case errors.As(err, new(stallError)):
		result = "stalled"
	case isThrottling(status):
		result = "throttled"
	case err != nil || status >= http.StatusInternalServerError:
		result = "failed"
	case status >= http.StatusMultipleChoices:
		result = "refused"
	}
	m.requests.WithLabelValues(use, operation, result).Inc()
}
