package readers

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/site"
)

const (
	orders       = "orders" // the stream that the readers share
	firstShard   = "shardId-000000000000"
	middleHash   = "170141183460469231731687303715884105728"
	deliveryRole = "delivery"
	masterKey    = "alias/orders"
	operatorKey  = "operator"
	secretKey    = "the-secret-of-all-access-keys"
)

func streamARN(name string) string { return "arn:aws:kinesis:us-east-1:000000000000:stream/" + name }

func iamARN(resource string) string { return "arn:aws:iam::000000000000:" + resource }

// world has the servers and the readers of one event.
//
// All readers use a gateway of their own, which also runs the deliveries. So an event can stop them all, or take their
// encryption key away, and still put records.
type world struct {
	t           *testing.T
	dir         string
	home, other *site.Site // the other site has the mirror; the Gateway of each checks no permissions
	gateway     *cluster.Node
	functions   *http.ServeMux

	// These are the paths of files. Only the readers' gateway uses readersKeyring, which begins as a copy of keyring.
	keyring, readersKeyring string

	// An event may set these before it starts the readers.
	from       time.Time // where the readers begin; zero is the oldest record
	standby    bool      // queues, mappings and channels wait for a promotion
	ownStreams bool      // each reader has a stream with its name, and each put goes to all of them
	only       []string  // the kinds that the event is about; empty means all

	// An event may set these before any step.
	giveUpAfter    time.Duration // for --give-up-after of the commands that read once
	interruptAfter time.Duration // how long those commands may run
	unordered      bool          // the records are in several shards, so no reader promises their order
	repeats        bool          // a reader may get a record again
	unhealthy      bool          // `cluster status` may fail, whatever the consumers do

	readers    []*reader
	steps      int
	patience   time.Duration
	background sync.WaitGroup
	handlers   sync.RWMutex // while an event holds it, no handler returns
	names      sync.Map     // the name of each record, by its data
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, dir: t.TempDir(), functions: http.NewServeMux(),
		giveUpAfter: proctest.MaxWait, interruptAfter: proctest.MaxWait,
		patience: proctest.Patience(t),
	}
	operator := site.Key{ID: operatorKey, Secret: secretKey}
	w.home, w.other = site.New(t, program, operator), site.New(t, program, operator)
	w.home.HTTP.Timeout = 0 // it would end subscriptions
	w.keyring = w.home.Path("keyring.yaml")
	w.readersKeyring = w.home.Path("readers-keyring.yaml")
	t.Cleanup(w.background.Wait)
	return w
}

// begin starts a single node and the readers, and waits until they have the record a.
func (w *world) begin() {
	w.startNode()
	w.createStream()
	w.attach()
}

// attach starts the readers, and waits until they have the record a.
func (w *world) attach() {
	w.put("a")
	w.startReaders()
	w.await(gets("a"))
}

func (w *world) startNode(flags ...string) {
	w.home.Gateway = w.home.Add(cluster.Dev, "dev", append(flags, "--no-deliver")...)
	w.startServers()
}

func (w *world) startBrokers(count int) {
	w.home.AddFounders(cluster.Names(count)...)
	w.home.Gateway = w.home.Add(cluster.Gateway, "front", "--no-deliver")
	w.startServers()
}

// startServers adds the readers' gateway and the other site, and starts all nodes.
func (w *world) startServers() {
	w.gateway = w.home.Add(cluster.Gateway, "readers", "--auth", "sigv4", "--credentials", w.home.Path("keys.yaml"), "--kms-keyring", w.readersKeyring)
	w.other.Gateway = w.other.Add(cluster.Dev, "other")
	w.home.MustRun("keyring", "init", w.keyring, "--alias", masterKey)
	must(w.t, w.home.WriteFile("readers-keyring.yaml", w.home.ReadFile("keyring.yaml")))
	w.writeCredentials("")
	w.configure(w.home, proctest.SourceRoles(w.t, w.other.Gateway.Endpoint(), w.deliveryRole()))
	w.configure(w.other, proctest.SourceRoles(w.t, w.gateway.Endpoint(), w.mirrorRole()))
	cluster.Serve(w.t, slices.Concat(w.home.Nodes(), w.other.Nodes())...)
}

func (w *world) configure(s *site.Site, roles string) {
	s.GatewayFlags = append(s.GatewayFlags, "--queues-on-provisioned", "--kms-keyring", w.keyring, "--delivery-roles", roles)
}

// writeCredentials gives each kind an access key. With ownStreams, each key also has a tenant with these quotas.
func (w *world) writeCredentials(quotas string) {
	keys := []string{fmt.Sprintf("{access-key: %s, secret-key: %s}", operatorKey, secretKey)}
	var tenants []string
	for _, k := range kinds {
		key := fmt.Sprintf("access-key: %s, secret-key: %s", k.name, secretKey)
		if w.ownStreams {
			key += ", tenant: " + k.name
			tenants = append(tenants, fmt.Sprintf("{name: %s, streams: [%[1]s], quotas: {%s}}", k.name, quotas))
		}
		keys = append(keys, "{"+key+"}")
	}
	text := fmt.Sprintf("tenants: [%s]\nkeys: [%s]\n...\n", strings.Join(tenants, ", "), strings.Join(keys, ", "))
	must(w.t, w.home.WriteFile("keys.yaml", text))
}

// deliveryRole starts the server of all functions, and returns the role of all deliveries. Buckets are directories in w.dir.
func (w *world) deliveryRole() string {
	server := httptest.NewServer(w.functions)
	w.t.Cleanup(server.Close)
	var functions []string
	for _, k := range kinds {
		if k.protocol == "" {
			continue
		}
		function := fmt.Sprintf(`name: %s, protocol: %s, url: "%s/%[1]s/", timeout: 5m`, k.name, k.protocol, server.URL)
		if k.protocol == "kinesis" {
			function += ", stream: forwarded"
		}
		functions = append(functions, "{"+function+"}")
	}
	must(w.t, os.Mkdir(filepath.Join(w.dir, channel), 0o700))
	return fmt.Sprintf(`{arn: %q, access-key: a, secret-key: s, region: us-east-1, endpoint: "file://%s", buckets: [%s], functions: [%s]}`,
		iamARN("role/"+deliveryRole), w.dir, channel, strings.Join(functions, ", "))
}

func (w *world) mirrorRole() string {
	return fmt.Sprintf(`{arn: %q, access-key: %s, secret-key: %s, region: us-east-1, kinesis: {endpoint: %q, streams: ["*"]}}`,
		iamARN("role/"+mirror), mirror, secretKey, w.gateway.Endpoint())
}

func (w *world) streamOf(k kind) string {
	if w.ownStreams {
		return k.name
	}
	return orders
}

func (w *world) streams() (names []string) {
	for _, k := range kinds {
		names = append(names, w.streamOf(k))
	}
	return slices.Compact(names)
}

func (w *world) createStream() {
	for _, name := range w.streams() {
		proctest.CreateStream(w.t, w.home.Client(), name, 1)
	}
}

func (w *world) startReaders() {
	w.syncGateway()
	for _, k := range kinds {
		if len(w.only) > 0 && !slices.Contains(w.only, k.name) {
			continue
		}
		r := &reader{kind: k, w: w, stream: w.streamOf(k)}
		w.readers = append(w.readers, r)
		if k.start != nil {
			k.start(r)
		}
	}
}

// syncGateway returns when the readers' gateway knows all earlier changes of the metadata, as it must to list the streams.
func (w *world) syncGateway() {
	proctest.Eventually(w.t, func() error { return w.gatewayAPI().Kinesis(w.t.Context(), "ListStreams", object{}, nil) })
}

// gatewayAPI calls the readers' gateway as the operator.
func (w *world) gatewayAPI() proctest.API { return w.home.Via(w.gateway).API() }

// fromFlag returns the value for --from.
func (w *world) fromFlag() string {
	if w.from.IsZero() {
		return "trim-horizon"
	}
	return w.from.UTC().Format(time.RFC3339Nano)
}

// withoutReaders calls f while the readers' gateway is stopped.
func (w *world) withoutReaders(f func()) {
	w.gateway.Stop(w.t, syscall.SIGTERM)
	f()
	w.gateway.StartAndWait(w.t)
}

// holdHandlers keeps each handler from returning until release is called.
func (w *world) holdHandlers() (release func()) {
	w.handlers.Lock()
	release = sync.OnceFunc(w.handlers.Unlock)
	w.t.Cleanup(release)
	return release
}

// record returns the data of a record with a name.
func (w *world) record(name string) string { return w.named(name, fmt.Sprintf(`{"id":%q}`, name)) }

// paddedRecord is record with padding that does not compress.
func (w *world) paddedRecord(name string, padding int) string {
	return w.named(name, fmt.Sprintf(`{"id":%q,"padding":%q}`, name, pack.Noise(padding)))
}

// named gives data a name for expectations, and returns the data.
func (w *world) named(name, data string) string {
	w.names.Store(data, name)
	return data
}

// nameOf returns the name of the record with a size that begins with prefix. It quotes unknown data.
func (w *world) nameOf(prefix []byte, size int) string {
	for data, name := range w.names.Range {
		if data := data.(string); len(data) == size && strings.HasPrefix(data, string(prefix)) {
			return name.(string)
		}
	}
	return fmt.Sprintf("%.40q", prefix)
}

// put puts a record for each of the names, which are separated by spaces, as one batch.
func (w *world) put(names string) {
	var data []string
	for name := range strings.FieldsSeq(names) {
		data = append(data, w.record(name))
	}
	w.putData(data...)
}

// putData puts one batch with one partition key, so that the records have an order.
func (w *world) putData(data ...string) {
	var entries []types.PutRecordsRequestEntry
	for _, d := range data {
		entries = append(entries, types.PutRecordsRequestEntry{PartitionKey: new("key"), Data: []byte(d)})
	}
	for _, name := range w.streams() {
		proctest.Put(w.t, w.home.Client(), name, entries...)
	}
}
