package compat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/smithy-go/eventstream"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"shardstream/test/harness/cluster"
)

// ownRoutes are the routes of the API's port that the code does not name as "METHOD PATH".
var ownRoutes = []string{"GET /_shardstream/healthz", "GET /_shardstream/readyz", "GET /_shardstream/console/", "POST kinesis/ListStreams"}

// addServers runs a cluster and `dev`, and adds what they and the commands answer. It tries the given
// routes and targets, and adds those that exist. The lists of releases depend on these steps: add steps,
// but do not change or remove any.
func (f facts) addServers(t *testing.T, p program, routes, targets []string) {
	t.Helper()
	has := p.features(t)
	replicated := newInstallation(t, p, has, three...)
	replicated.setenv("SHARDSTREAM_PPROF=true", "SHARDSTREAM_ALLOW_FAULTS=true", "SHARDSTREAM_AUDIT_LOG="+replicated.Path("audit.log"))
	replicated.start(t, p)
	w := begin(t, replicated)
	w.fill(t, replicated)
	replicated.awaitArchived(t)
	for name, answer := range w.view(t, replicated) {
		f.addOutput(name, answer)
	}
	f.addCompressionRatios(t, replicated, w)
	f.addOperations(t, replicated, targets)
	f.addRoutes(t, replicated, routes, replicated.Nodes()[0], replicated.Nodes()[len(three)])
	f.addMetrics(t, replicated, w)
	f.addStoppedApplication(t, replicated)
	f.addCommands(t, replicated)
	f.addRetries(t, replicated, w)
	replicated.stop(t, syscall.SIGKILL)
	f.addOutput("log verify", replicated.json(t, "log", "verify", replicated.Path(three[0])))

	dev := newInstallation(t, p, has)
	dev.setenv("SHARDSTREAM_SHARD_LIMITS=aws")
	dev.start(t, p)
	f.addRoutes(t, dev, routes, dev.Nodes()[0])
	f.addThrottles(t, dev)
	f.addBehaviour(t, dev)
	f.addOutput("cluster recover of dev", dev.json(t, "cluster", "recover"))
}

// varying matches the members that a healthy site shows only at times. The facts of structs cover them.
var varying = regexp.MustCompile(`\.(fsyncMs|estimated|problem|durableEnd|catchingUp|remainingBytes|totalBytes|findings|blocked|errors|bytesByNode|tags|lastObject)\b.`)

// addOutput adds the paths of all members of an answer, with their types.
func (f facts) addOutput(name string, answer any) {
	var walk func(path string, v any)
	walk = func(path string, v any) {
		if varying.MatchString(path + " ") {
			return
		}
		switch v := v.(type) {
		case m:
			for member, below := range v {
				walk(path+"."+member, below)
			}
		case []any:
			f.add("output "+name+": "+path, "array")
			for _, element := range v {
				walk(path+"[]", element)
			}
		case string:
			f.add("output "+name+": "+path, "string")
		case json.Number:
			f.add("output "+name+": "+path, "number")
		case bool:
			f.add("output "+name+": "+path, "boolean")
		}
	}
	walk("", answer)
}

// addCompressionRatios describes the streams again whose view had no compression ratio. The ratio covers only records on
// the disks, and those move to the archive after a minute. So on a slow machine, a stream needs new records.
func (f facts) addCompressionRatios(t *testing.T, s *installation, w *work) {
	t.Helper()
	if !s.compression {
		return
	}
	add := func(line, path, source string) {
		s.await(t, func() error {
			if f["output "+line+": "+path] != nil {
				return nil
			}
			w.put(t, s, source)
			f.addOutput(line, s.json(t, strings.Fields(line)...))
			return fmt.Errorf("the output of %s lacks %s", line, path)
		})
	}
	add("stream list", ".streams[].compressionRatio", "again")
	for _, stream := range w.streams() {
		add("stream describe "+stream, ".compressionRatio", stream)
	}
	if s.mirrorTrims {
		add("stream describe recent", ".compressionRatio", "source")
	}
}

// addStoppedApplication describes the KCL application again once it counts as stopped. Its leases count as held for half
// a minute, so on a fast machine the view shows no trouble yet.
func (f facts) addStoppedApplication(t *testing.T, s *installation) {
	t.Helper()
	if !s.leases {
		return
	}
	const line = "consumers describe billing"
	s.await(t, func() error {
		f.addOutput(line, s.json(t, strings.Fields(line)...))
		if f["output "+line+": .consumers[].troubles"] == nil {
			return errors.New("the application has no trouble")
		}
		return nil
	})
}

// addCommands adds the JSON of the commands that a view does not run.
func (f facts) addCommands(t *testing.T, s *installation) {
	t.Helper()
	command := func(line string, more ...string) {
		f.addOutput(line, s.json(t, append(strings.Fields(line), more...)...))
	}
	s.awaitHealthy(t) // on a busy machine, a broker can leave the in-sync sets for a while
	for _, line := range []string{"version", "cluster status", "cluster members", "cluster recover"} {
		command(line)
	}
	f.addOutput("tail", decode(t, s.run(t, "tail", "again", "--from", "trim-horizon", "-n", "1", "--format", "json")))
	bench := []string{"--sign", "--stream", "bench", "--yes", "--shards", "1", "--keep", "-c", "1", "-d", "200ms", "--size", "30"}
	for _, line := range []string{"bench put-batch --batch 2 --rate 100 --verify", "bench e2e", "bench subscribe --consumers 1", "bench get"} {
		s.await(t, func() error { // on a slow machine, a run can end before its first answer
			out, err := s.Run(t.Context(), append(strings.Fields(line+" --json"), bench...)...)
			if err == nil {
				f.addOutput(line, decode(t, []byte(out)))
			}
			return err
		})
	}
	if s.queues {
		command("queue list")
		command("queue receive workers")
	}
	if s.leases {
		command("consumers list")
	}
	if s.channels {
		command("channel list")
	}
	if s.mappings {
		command("mapping list")
	}
	if s.backups {
		command("backup", s.Path("backups"), "--certs", s.Path("certs", "backup"))
		command("restore --list", s.Path("backups"))
		command("restore --dry-run", s.Path("backups"))
		s.awaitHealthy(t)
		command("cluster maintenance leave a")
	}
	command("cluster rebalance")
	command("cluster undrain a")
}

// addOperations adds the targets that the API knows. Without input, a call changes nothing.
func (f facts) addOperations(t *testing.T, s *installation, targets []string) {
	t.Helper()
	for _, target := range targets {
		if strings.HasPrefix(target, dynamoDB) && !s.leases {
			continue
		}
		if _, code := s.try(t, admin, target, m{}); code != "UnknownOperationException" {
			f.add("operation " + target)
		}
	}
	status, body := s.send(t, s.callerIdentity())
	if status == http.StatusOK && bytes.Contains(body, []byte("<Arn>")) {
		f.add("behaviour GetCallerIdentity of STS")
	}
}

// addRoutes adds the routes that answer on the API's port and on the admin ports of some servers. A path
// without a slash at its start belongs to the console's API, and counts only for a cluster.
func (f facts) addRoutes(t *testing.T, s *installation, routes []string, servers ...*cluster.Node) {
	t.Helper()
	for _, route := range routes {
		method, path, _ := strings.Cut(routeValues.Replace(route), " ")
		try := func(port string, r request) (answer []byte) {
			status, body := s.send(t, r)
			if status == http.StatusOK || strings.HasPrefix(path, "/") && status == http.StatusServiceUnavailable {
				f.add("route "+port+" "+route, "answers")
				return body
			}
			return nil
		}
		switch api := string(servers[len(servers)-1].Role) + " api"; {
		case strings.HasPrefix(path, "/_shardstream/"):
			try(api, request{method: method, url: s.Endpoint() + path})
		case strings.HasPrefix(path, "/"):
			if strings.HasSuffix(path, "/profile") {
				path += "?seconds=1"
			} else if strings.HasSuffix(path, "/trace") {
				path += "?seconds=0.01"
			}
			for _, n := range servers {
				try(string(n.Role)+" admin", request{method: method, url: "http://" + n.Admin + path})
			}
		case len(servers) > 1:
			r := request{method: method, url: s.Endpoint() + "/_shardstream/api/" + path + consoleQueries[path], body: consoleBodies[route], key: admin, service: "kinesis"}
			if body := try(api, r); body != nil {
				answer, _ := decode(t, body).(m)
				for member := range answer { // deeper members depend on the load, and the facts of structs cover them
					if !strings.Contains("partial problem unknown", member) {
						f.add("route "+api+" "+route, "member="+member)
					}
				}
			}
		}
	}
}

// The input that some routes of the console need.
var (
	routeValues    = strings.NewReplacer("{stream}", "orders", "{id}", "1", "{part}", "version")
	consoleQueries = map[string]string{"streams/orders/keys": "?shard=0", "consumers/shards": "?kind=queue&name=workers&stream=jobs"}
	consoleBodies  = map[string]string{
		"POST session": `{"proofHash":"` + strings.Repeat("0", 64) + `"}`, "POST faults": `{"kind":"throttle","stream":"again","rate":1e-9}`,
		"POST streams/{stream}/tail": "{}", "POST streams/{stream}/search": "{}", "POST support/{part}": "{}", "POST kinesis/ListStreams": "{}",
	}
)

// addMetrics uses the features that only a running client shows, and adds the metrics of all servers.
func (f facts) addMetrics(t *testing.T, s *installation, w *work) {
	t.Helper()
	subscription, err := s.open(t, s.operation(admin, kinesis+"SubscribeToShard", m{
		"ConsumerARN": w.consumer, "ShardId": shardID(0), "StartingPosition": m{"Type": "TRIM_HORIZON"},
	}))
	must(t, err)
	defer subscription.Body.Close()
	for range 2 { // the initial response, and an event
		_, err = eventstream.NewDecoder().Decode(subscription.Body, nil)
		must(t, err)
	}
	awaited := "shardstream_gateway_subscribe_behind_seconds"
	if s.leases {
		awaited = "shardstream_consumer_shard_lag_records" // the raft leader measures it in the background
		s.call(t, cloudWatch+"PutMetricData", m{"Namespace": "billing", "MetricData": []any{
			m{"MetricName": "RecordsProcessed", "Value": 1},
			m{"MetricName": "MillisBehindLatest", "Value": 1, "Dimensions": []any{m{"Name": "ShardId", "Value": shardID(0)}}},
		}})
	}
	if s.mappings {
		awaited = "shardstream_mapping_unattended" // the mapping is the last consumer that the work has added
	}
	s.await(t, func() error {
		if f.scrape(t, s); f["metric "+awaited] == nil {
			return fmt.Errorf("no server exports %s", awaited)
		}
		return nil
	})
}

// addRetries makes the gateway repeat a put, because the shard's leader is paused, and adds the metrics.
func (f facts) addRetries(t *testing.T, s *installation, w *work) {
	t.Helper()
	s.await(t, func() error {
		if f.scrape(t, s); f["metric shardstream_gateway_retries_total"] != nil {
			return nil
		}
		leader := text(list(s.json(t, "stream", "describe", "again"), "shardList")[0], "leader")
		if i := slices.Index(three, leader); i >= 0 {
			s.Nodes()[i].Signal(t, syscall.SIGSTOP)
			w.put(t, s, "again")
			s.Nodes()[i].Signal(t, syscall.SIGCONT)
		}
		return errors.New("the gateway has repeated no call")
	})
}

// addThrottles exceeds AWS's limits of a shard, and adds the metrics.
func (f facts) addThrottles(t *testing.T, s *installation) {
	t.Helper()
	s.change(t, "CreateStream", "hot", m{"ShardCount": 1})
	s.change(t, "EnableEnhancedMonitoring", "hot", m{"ShardLevelMetrics": []string{"ALL"}})
	record := m{"PartitionKey": "k", "Data": make([]byte, 900_000)}
	s.await(t, func() error {
		if answer, _ := s.try(t, admin, kinesis+"PutRecords", m{"StreamName": "hot", "Records": []any{record, record, record}}); text(answer, "FailedRecordCount") == "0" {
			return errors.New("the shard has stored all records")
		}
		return nil
	})
	f.scrape(t, s)
}

// scrape adds the name, type and labels of each metric. The metrics of Go and of the process depend on
// the toolchain and the system, so one of each stands for them.
func (f facts) scrape(t *testing.T, s *installation) {
	t.Helper()
	for _, n := range s.Nodes() {
		_, body := s.send(t, request{method: http.MethodGet, url: "http://" + n.Admin + "/metrics"})
		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err := parser.TextToMetricFamilies(bytes.NewReader(body))
		must(t, err)
		for name, family := range families {
			if !strings.HasPrefix(name, "shardstream_") && name != "go_goroutines" && name != "process_start_time_seconds" {
				continue
			}
			f.add("metric "+name, strings.ToLower(family.GetType().String()))
			for _, label := range family.Metric[0].Label {
				f.add("metric "+name, "label="+label.GetName())
			}
		}
	}
}

// addBehaviour adds what `dev` does by default where a safer default is conceivable.
func (f facts) addBehaviour(t *testing.T, s *installation) {
	t.Helper()
	status, _ := s.send(t, request{method: http.MethodOptions, url: s.Endpoint() + "/", header: map[string]string{
		"Origin": "https://app.example.org", "Access-Control-Request-Method": "POST",
	}})
	if status == http.StatusOK {
		f.add("behaviour preflight of any origin")
	}
	unsigned := s.operation(admin, kinesis+"ListStreams", m{})
	unsigned.header["X-Amz-Content-Sha256"] = "UNSIGNED-PAYLOAD"
	if status, _ := s.send(t, unsigned); status == http.StatusOK {
		f.add("behaviour signature with UNSIGNED-PAYLOAD")
	}
	info, err := os.Stat(s.Path("dev"))
	must(t, err)
	if info.Mode().Perm() != 0o700 {
		f.add("behaviour mode of the data directory", "open to others")
	}
}
