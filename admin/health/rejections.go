package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

// rejectedRequests adds up what the gateways report about one cause.
type rejectedRequests struct {
	advice               string
	gateways, operations []string
	requests             uint64
	seconds              uint32
}

// rejections reports the requests that gateways keep rejecting. These findings are only notes, because one client can
// cause them, and a rolling restart waits for a healthy cluster.
func (x *examiner) rejections() {
	byCause := make(map[string]rejectedRequests)
	for _, report := range x.v.gatewayReports() {
		for _, r := range report.Rejections {
			cause, advice := explainRejections(r)
			sum := byCause[cause]
			sum.advice = advice
			sum.gateways = append(sum.gateways, report.Name)
			if r.Operation != "" && r.Operation != "none" {
				sum.operations = append(sum.operations, r.Operation)
			}
			sum.requests += r.Requests
			sum.seconds = max(sum.seconds, r.Seconds)
			byCause[cause] = sum
		}
	}
	distinct := func(names []string) string {
		return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")
	}
	for cause, sum := range sorted(byCause) {
		what := fmt.Sprintf("%s: %s in the last %s, at gateway %s",
			cause, text.Count(sum.requests), roughly(time.Duration(sum.seconds)*time.Second), distinct(sum.gateways))
		if len(sum.operations) > 0 {
			what += " (" + distinct(sum.operations) + ")"
		}
		x.find(Note, sum.advice, "%s", text.Printable([]byte(what)))
	}
}

func explainRejections(r *pb.Rejections) (cause, advice string) {
	cause = "requests keep failing with " + r.Code
	switch {
	case r.Tenant != "":
		cause = fmt.Sprintf("the quota %s of tenant %s keeps rejecting requests", r.Quota, r.Tenant)
		return cause, "ask the tenant to reduce its usage, or raise the quota in the credentials file"
	case strings.HasPrefix(r.Code, "KMS"):
		return cause, "check the master key, and the gateways' keyring or key service (docs/deploy/encryption.md)"
	case r.Code == "ProvisionedThroughputExceededException":
		return cause, "unless a tenant's quota is the cause, look for a hot shard or a slow disk (docs/runbooks/troubleshooting.md)"
	}
	return cause, "resolve the other findings; if there are none, give the gateways more memory, or add a gateway (docs/runbooks/troubleshooting.md)"
}
