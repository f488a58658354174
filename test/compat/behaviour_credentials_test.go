package compat

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// oldKeys are access keys from a credentials file that predates the upgrade. A policy denies RESTRICTED a shorter retention period of
// orders, and with it the deletion of that stream. DEPLOYER may remove the policy, so it may delete the stream.
var oldKeys = []struct{ name, grants string }{
	{"PRODUCER", "actions: [Put*], streams: [orders]"},
	{"CONSUMER", "actions: [Get*, List*, Describe*], streams: [orders]"},
	{"DEPLOYER", "actions: [CreateStream, DeleteStream, DeleteResourcePolicy], streams: [orders]"},
	{"RESTRICTED", "actions: [DeleteStream], streams: [orders]"},
	{"NEIGHBOUR", `actions: ["*"], streams: [other]`},
}

// callRoutesWithOldKeys observes which routes of the console's API each old access key may call. The routes come from
// the repository's code, so a new route that widens an old grant is a difference.
func (tr *trial) callRoutesWithOldKeys() {
	mapping := tr.startWithOldKeys()
	// These routes authorize a call only once they know its subject.
	queries := map[string]string{"GET consumers/batch": "?shard=0&batch=1&name=" + mapping}
	bodies := map[string]string{"POST consumers/skip": fmt.Sprintf(`{"name":%q,"shard":0,"batch":"1"}`, mapping)}

	routes := readSource(tr.t, repository).literals(`^(GET|POST|PUT|DELETE) [a-z][^ %]*$`)
	if !slices.Contains(routes, "POST streams/{stream}/trim") {
		tr.t.Fatalf("found only the routes %q", routes)
	}
	for _, route := range routes {
		method, path, _ := strings.Cut(routeValues.Replace(route), " ")
		for _, key := range oldKeys {
			r := request{method: method, url: tr.Endpoint() + "/_shardstream/api/" + path + queries[route], key: key.name, service: "kinesis"}
			if method != http.MethodGet {
				r.body = cmp.Or(bodies[route], "{}")
			}
			status, body := tr.send(tr.t, r)
			// Status 404 is for an unknown route, and for a resource that the key may not see.
			isAuthorized := status != http.StatusForbidden && status != http.StatusNotFound
			call := key.name + " " + route
			tr.seen = append(tr.seen, observation{
				kind:    call,
				records: []string{fmt.Sprint("authorized: ", isAuthorized)}, stderr: fmt.Sprint(status, " ", string(body)),
			})
		}
	}
}

// relaxSizeLimit keeps, raises and removes a size limit with a key for which the policy denies another action.
func (tr *trial) relaxSizeLimit() {
	tr.startWithOldKeys()
	tr.run(tr.t, "stream", "retention", "orders", "--max-size", "1GiB", "--yes")
	for _, limit := range []int64{1 << 30, 2 << 30, 0} {
		body := fmt.Sprintf(`{"maxBytes":%d}`, limit)
		url := tr.Endpoint() + "/_shardstream/api/streams/orders/max-size"
		status, _ := tr.send(tr.t, request{method: http.MethodPut, url: url, body: body, key: "RESTRICTED", service: "kinesis"})
		tr.note("limits: a size limit that deletes no more, with an unrelated Deny", body, fmt.Sprint(status))
	}
}

// startWithOldKeys starts the site with the stream orders and its policy. It returns the UUID of the stream's mapping.
func (tr *trial) startWithOldKeys() string {
	file := keys
	for _, key := range oldKeys {
		file += fmt.Sprintf("  - {access-key: %s, secret-key: %s, %s}\n", key.name, secret, key.grants)
	}
	tr.writeFile("keys.yaml", file)
	tr.start(tr.t, tr.program())
	tr.fillStream("orders")
	const policy = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":{"AWS":"arn:aws:iam::000000000000:user/RESTRICTED"},` +
		`"Action":"kinesis:DecreaseStreamRetentionPeriod","Resource":%q}]}`
	tr.call(tr.t, kinesis+"PutResourcePolicy", m{"ResourceARN": arnOf("orders"), "Policy": fmt.Sprintf(policy, arnOf("orders"))})
	return strings.TrimSpace(string(tr.run(tr.t, "mapping", "create", "charge", "orders")))
}
