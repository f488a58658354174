// Package test checks the repository as a whole: the imports between packages, the package comments
// and the links in the documentation. Its subfolders hold the tests that run the program.
package test

import (
	"encoding/json"
	"errors"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// layers lists the top-level folders of the program. A folder may import only folders of later layers.
var layers = [][]string{{"cmd"}, {"gateway", "broker"}, {"admin", "raftfsm"}, {"metadata"}, {"placement", "internal"}, {"stream", "proto"}}

// arrows lists the packages of this module that each package may import outside its tests.
var arrows = map[string][]string{
	"cmd/internal/cli":        {"admin/support", "internal/foreign", "internal/lazy", "internal/text", "internal/tracing", "internal/typo", "internal/values", "internal/yamlfile"},
	"cmd/internal/connect":    {"admin", "admin/health", "cmd/internal/cli", "cmd/internal/sdk", "gateway/kms", "internal/bucket", "internal/mtls", "internal/values", "proto/shardstream/v1"},
	"cmd/internal/discard":    {"gateway/kinesis", "stream"},
	"cmd/internal/function":   {"cmd/internal/work", "internal/wait"},
	"cmd/internal/input":      {"internal/jsonmatch", "internal/jsonscan", "internal/lazy", "internal/text", "internal/values"},
	"cmd/internal/kubernetes": {"internal/mtls", "internal/mtls/authority"},
	"cmd/internal/operate":    {"admin", "admin/health", "admin/lag", "admin/support", "broker/backup", "broker/datadir", "broker/recordlog", "broker/recordlog/vfs", "placement", "cmd/internal/cli", "cmd/internal/connect", "cmd/internal/kubernetes", "cmd/internal/sdk", "gateway/access/credentials", "gateway/access/policy", "gateway/kms", "gateway/operation", "internal/bucket", "internal/mtls", "internal/mtls/authority", "internal/shardread", "internal/text", "internal/values", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"cmd/internal/playground": {"admin/health", "cmd/internal/work", "gateway/faults", "internal/child", "internal/tcp", "internal/text", "internal/wait"},
	"cmd/internal/sdk":        {"admin/lag", "cmd/internal/input", "internal/awsconfig", "internal/payload", "internal/recordfilter", "internal/text", "internal/values", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"cmd/internal/serve":      {"broker", "broker/archive", "broker/member", "broker/restart", "cmd/internal/cli", "cmd/internal/connect", "cmd/internal/playground", "cmd/internal/work", "gateway", "gateway/access/audit", "gateway/access/credentials", "gateway/brokers", "gateway/channels/destination", "gateway/console", "gateway/faults", "gateway/kms", "internal/durable", "internal/membudget", "internal/mtls", "internal/mtls/authority", "internal/reload", "internal/tcp", "internal/values", "internal/wait", "metadata", "placement/ondemand", "proto/shardstream/v1", "stream"},
	"cmd/internal/use":        {"admin/health", "admin/lag", "cmd/internal/cli", "cmd/internal/connect", "cmd/internal/discard", "cmd/internal/function", "cmd/internal/input", "cmd/internal/sdk", "cmd/internal/work", "gateway/channels/delivery", "gateway/faults", "gateway/mappings/function", "gateway/mappings/pump", "internal/bench", "internal/bench/client", "internal/jsonmatch", "internal/parallel", "internal/recordfilter", "internal/text", "internal/values", "metadata", "proto/shardstream/v1", "stream"},
	"cmd/internal/work":       {"cmd/internal/sdk", "internal/wait"},
	"cmd/shardstream":         {"admin/support", "broker", "cmd/internal/cli", "cmd/internal/operate", "cmd/internal/serve", "cmd/internal/use", "internal/bucket", "internal/tracing"},

	"gateway":                           {"gateway/channels", "gateway/channels/destination", "gateway/channels/rounds", "gateway/cloudwatch", "gateway/console", "gateway/consumers", "gateway/leases", "gateway/mappings", "gateway/metrics", "gateway/mirrors", "gateway/operation", "gateway/queues", "gateway/records", "gateway/resources", "gateway/streams", "gateway/sts", "gateway/transport", "internal/membudget", "metadata", "stream"},
	"gateway/access/audit":              {"internal/throttle"},
	"gateway/access/credentials":        {"gateway/access/issuer", "gateway/access/policy", "gateway/access/quota", "gateway/access/sigv4", "gateway/kinesis", "internal/lazy", "internal/values", "internal/yamlfile"},
	"gateway/access/issuer":             {"gateway/kinesis", "internal/values", "internal/wait"},
	"gateway/access/policy":             {"stream"},
	"gateway/access/quota":              {"internal/lazy", "internal/throttle", "internal/values"},
	"gateway/access/sigv4":              {},
	"gateway/awsquery":                  {"gateway/access/issuer", "gateway/kinesis", "gateway/transport"},
	"gateway/brokers":                   {"internal/mtls", "internal/netpath", "internal/parallel", "internal/rpc", "internal/tcp", "internal/wait", "proto/shardstream/v1", "stream"},
	"gateway/channels":                  {"admin/lag", "gateway/channels/delivery", "gateway/channels/destination", "gateway/channels/iceberg/columns", "gateway/channels/keys", "gateway/kinesis", "gateway/operation", "gateway/records", "gateway/resources", "gateway/transport", "internal/values", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/channels/delivery":         {"internal/foreign", "proto/shardstream/v1", "stream"},
	"gateway/channels/destination":      {"gateway/mappings/function", "gateway/mirrors/source", "internal/bucket", "internal/lazy", "internal/values", "internal/yamlfile", "proto/shardstream/v1"},
	"gateway/channels/iceberg":          {"gateway/channels/delivery", "gateway/channels/iceberg/catalog", "gateway/channels/iceberg/columns", "gateway/channels/iceberg/manifest", "gateway/channels/iceberg/rows", "internal/bucket", "proto/shardstream/v1"},
	"gateway/channels/iceberg/avro":     {},
	"gateway/channels/iceberg/catalog":  {"internal/foreign"},
	"gateway/channels/iceberg/columns":  {},
	"gateway/channels/iceberg/manifest": {"gateway/channels/iceberg/avro"},
	"gateway/channels/iceberg/rows":     {"gateway/channels/iceberg/columns", "internal/jsonscan"},
	"gateway/channels/keys":             {"proto/shardstream/v1"},
	"gateway/channels/objects":          {"gateway/channels/delivery", "gateway/channels/keys", "internal/bucket", "internal/jsonscan", "proto/shardstream/v1", "stream"},
	"gateway/channels/rounds":           {"gateway/channels/delivery", "gateway/channels/destination", "gateway/channels/iceberg", "gateway/channels/iceberg/catalog", "gateway/channels/keys", "gateway/channels/objects", "gateway/operation", "internal/bucket", "internal/foreign", "internal/rpc", "internal/shardread", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/cloudwatch":                {"gateway/awsquery", "gateway/kinesis", "gateway/operation", "gateway/transport", "internal/membudget"},
	"gateway/console":                   {"admin/lag", "admin/support", "gateway/channels/destination", "gateway/console/overview", "gateway/console/search", "gateway/console/tail", "gateway/console/traffic", "gateway/faults", "gateway/kinesis", "gateway/mirrors", "gateway/operation", "gateway/transport", "internal/throttle", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/console/overview":          {"admin/health", "admin/lag", "internal/memo", "metadata", "proto/shardstream/v1"},
	"gateway/console/search":            {"gateway/console/tail", "gateway/kinesis", "gateway/operation", "gateway/records", "internal/parallel", "internal/payload", "internal/recordfilter", "internal/rpc", "internal/shardread", "internal/text", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/console/tail":              {"gateway/kinesis", "gateway/operation", "internal/payload", "internal/shardread", "internal/throttle", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/console/traffic":           {"gateway/metrics", "internal/throttle", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/consumers":                 {"gateway/kinesis", "gateway/metrics", "gateway/operation", "gateway/records", "gateway/resources", "gateway/transport", "internal/membudget", "internal/rpc", "internal/shardread", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/faults":                    {"internal/wait", "stream"},
	"gateway/kinesis":                   {"stream"},
	"gateway/kms":                       {"internal/awsconfig", "internal/durable", "internal/foreign", "internal/lazy", "internal/values", "internal/yamlfile", "stream"},
	"gateway/leases":                    {"gateway/kinesis", "gateway/leases/dynamodb", "gateway/operation", "gateway/transport", "internal/leasestore", "internal/mappingstate", "internal/membudget", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/leases/dynamodb":           {"gateway/kinesis", "internal/leasestore", "proto/shardstream/v1"},
	"gateway/mappings":                  {"admin/lag", "gateway/channels/destination", "gateway/kinesis", "gateway/leases", "gateway/mappings/function", "gateway/mappings/pump", "gateway/operation", "gateway/records", "gateway/transport", "internal/lazy", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/mappings/function":         {"gateway/outcall", "internal/foreign", "internal/lazy", "internal/payload", "internal/tcp", "internal/wait", "stream"},
	"gateway/mappings/pump":             {"gateway/kinesis", "gateway/mappings/function", "gateway/operation", "internal/bucket", "internal/foreign", "internal/jsonmatch", "internal/jsonscan", "internal/mappingstate", "internal/membudget", "internal/payload", "internal/rpc", "internal/shardread", "internal/text", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/metrics":                   {"gateway/access/quota", "gateway/kinesis", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/metacache":                 {"gateway/metrics", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/mirrors":                   {"admin/lag", "gateway/channels/destination", "gateway/kinesis", "gateway/kms", "gateway/leases", "gateway/mirrors/copier", "gateway/mirrors/source", "gateway/operation", "gateway/records", "gateway/transport", "internal/foreign", "internal/lazy", "internal/mappingstate", "internal/shardread", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/mirrors/copier":            {"admin/lag", "gateway/mirrors/source", "internal/foreign", "internal/mappingstate", "internal/membudget", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/mirrors/source":            {"gateway/leases/dynamodb", "gateway/outcall", "gateway/transport", "internal/foreign", "internal/jsonscan", "internal/lazy", "internal/leasestore", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/outcall":                   {"internal/foreign", "internal/text"},
	"gateway/operation":                 {"admin/support", "gateway/access/audit", "gateway/access/credentials", "gateway/access/issuer", "gateway/access/policy", "gateway/access/quota", "gateway/access/sigv4", "gateway/faults", "gateway/kinesis", "gateway/kms", "gateway/metacache", "gateway/metrics", "gateway/transport", "internal/foreign", "internal/membudget", "internal/openfiles", "internal/rpc", "internal/shardread", "internal/throttle", "internal/tracing", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/queues":                    {"admin/lag", "gateway/consumers", "gateway/kinesis", "gateway/kms", "gateway/operation", "gateway/records", "gateway/resources", "gateway/transport", "internal/shardread", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/records":                   {"gateway/faults", "gateway/kinesis", "gateway/metrics", "gateway/operation", "gateway/transport", "internal/membudget", "internal/parallel", "internal/prefetch", "internal/rpc", "internal/shardread", "internal/throttle", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/resources":                 {"gateway/access/policy", "gateway/kinesis", "gateway/operation", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/streams":                   {"gateway/kinesis", "gateway/kms", "gateway/operation", "gateway/resources", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/sts":                       {"gateway/access/credentials", "gateway/awsquery", "gateway/kinesis", "gateway/operation", "gateway/transport", "internal/lazy", "stream"},
	"gateway/transport":                 {"gateway/kinesis", "gateway/metrics", "internal/membudget", "internal/tcp", "stream"},

	"broker":                 {"admin/lag", "admin/support", "broker/archive", "broker/archive/spill", "broker/ballast", "broker/controller", "broker/datadir", "broker/founding", "broker/gray", "broker/leases", "broker/link", "broker/load", "broker/member", "broker/queues", "broker/recordlog", "broker/recordlog/vfs", "broker/relay", "broker/restart", "broker/shards", "broker/sizelimit", "internal/durable", "internal/mappingstate", "internal/membudget", "internal/mtls", "internal/openfiles", "internal/rpc", "internal/tcp", "internal/tracing", "internal/wait", "metadata", "placement", "placement/ondemand", "proto/shardstream/v1", "raftfsm", "stream"},
	"broker/archive":         {"broker/archive/chunk", "broker/archive/spill", "broker/link", "broker/recordlog", "broker/replica", "internal/bucket", "internal/foreign", "internal/parallel", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"broker/archive/chunk":   {"stream"},
	"broker/archive/spill":   {"broker/recordlog/vfs", "stream"},
	"broker/backup":          {"admin", "admin/health", "broker", "broker/archive", "broker/archive/chunk", "broker/recordlog", "internal/bucket", "internal/mtls", "internal/parallel", "internal/shardread", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"broker/ballast":         {"broker/recordlog/vfs", "internal/wait"},
	"broker/controller":      {"broker/link", "broker/restart", "internal/wait", "metadata", "placement", "placement/ondemand", "proto/shardstream/v1", "raftfsm", "stream"},
	"broker/datadir":         {"broker/recordlog/vfs", "internal/durable", "internal/wait"},
	"broker/founding":        {"broker/link", "broker/member", "internal/durable", "internal/parallel", "internal/rpc", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"broker/gray":            {"broker/link", "broker/replica", "internal/netpath", "internal/parallel", "internal/wait", "proto/shardstream/v1", "stream"},
	"broker/leases":          {"broker/ledger", "broker/link", "broker/shards", "internal/leasestore", "metadata", "proto/shardstream/v1", "stream"},
	"broker/ledger":          {"broker/link", "broker/replica", "broker/shards", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"broker/link":            {"internal/rpc", "internal/wait", "metadata", "proto/shardstream/v1", "raftfsm", "stream"},
	"broker/load":            {"internal/wait", "placement", "proto/shardstream/v1"},
	"broker/member":          {"internal/mtls", "internal/reload", "internal/tcp", "stream"},
	"broker/member/memnet":   {},
	"broker/queues":          {"broker/ledger", "broker/link", "broker/queues/dispatch", "broker/shards", "internal/parallel", "internal/shardread", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"broker/queues/dispatch": {"broker/ledger", "metadata", "proto/shardstream/v1", "stream"},
	"broker/recordlog":       {"broker/ballast", "broker/recordlog/vfs", "stream"},
	"broker/recordlog/vfs":   {"internal/durable"},
	"broker/relay":           {"broker/link", "internal/netpath", "proto/shardstream/v1", "stream"},
	"broker/replica":         {"broker/recordlog", "internal/prefetch", "proto/shardstream/v1", "stream"},
	"broker/restart":         {"internal/text", "metadata", "proto/shardstream/v1", "raftfsm", "stream"},
	"broker/sizelimit":       {"admin/lag", "broker/link", "internal/parallel", "internal/wait", "metadata", "proto/shardstream/v1"},
	"broker/shards":          {"broker/archive", "broker/gray", "broker/link", "broker/recordlog", "broker/replica", "internal/membudget", "internal/parallel", "internal/prefetch", "internal/rpc", "internal/text", "internal/throttle", "internal/wait", "metadata", "placement", "proto/shardstream/v1", "stream"},

	"admin":                   {"internal/mtls", "proto/shardstream/v1"},
	"admin/health":            {"admin", "admin/lag", "internal/jsonmatch", "internal/mtls", "internal/parallel", "internal/text", "metadata", "placement", "proto/shardstream/v1", "stream"},
	"admin/health/healthtest": {"admin/health", "metadata", "proto/shardstream/v1"},
	"admin/lag":               {"internal/leasestore", "internal/mappingstate", "internal/parallel", "internal/text", "metadata", "proto/shardstream/v1", "stream"},
	"admin/support":           {"internal/foreign", "internal/parallel", "internal/wait", "metadata", "proto/shardstream/v1"},

	"raftfsm": {"internal/durable", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},

	"metadata": {"placement", "proto/shardstream/v1", "stream"},

	"placement":          {"stream"},
	"placement/ondemand": {"stream"},

	"internal/awsconfig":      {},
	"internal/bench":          {"internal/bench/client", "internal/text", "internal/wait"},
	"internal/bench/client":   {},
	"internal/bucket":         {"internal/awsconfig", "internal/durable", "internal/foreign", "internal/tcp"},
	"internal/mappingstate":   {"internal/leasestore", "proto/shardstream/v1"},
	"internal/child":          {},
	"internal/durable":        {},
	"internal/foreign":        {},
	"internal/jsonscan":       {},
	"internal/jsonmatch":      {"internal/jsonscan", "internal/lazy", "internal/typo"},
	"internal/membudget":      {"stream"},
	"internal/netpath":        {"proto/shardstream/v1"},
	"internal/recordfilter":   {"internal/jsonmatch", "internal/jsonscan", "internal/text"},
	"internal/typo":           {},
	"internal/lazy":           {},
	"internal/leasestore":     {"proto/shardstream/v1"},
	"internal/memo":           {},
	"internal/mtls":           {"internal/reload", "internal/tcp", "internal/values"},
	"internal/openfiles":      {},
	"internal/mtls/authority": {"internal/durable", "internal/mtls", "internal/values"},
	"internal/parallel":       {},
	"internal/payload":        {"stream"},
	"internal/prefetch":       {},
	"internal/reload":         {"internal/values"},
	"internal/rpc":            {"proto/shardstream/v1", "stream"},
	"internal/shardread":      {"internal/membudget", "internal/rpc", "proto/shardstream/v1", "stream"},
	"internal/tcp":            {},
	"internal/text":           {},
	"internal/throttle":       {},
	"internal/tracing":        {"proto/shardstream/v1"},
	"internal/values":         {},
	"internal/wait":           {},
	"internal/yamlfile":       {"internal/values"},

	"stream": {},

	"proto":                {},
	"proto/shardstream/v1": {},

	"deploy/healthcheck": {},

	"test":                             {},
	"test/aging":                       {},
	"test/bench/compare":               {"internal/bench", "internal/bench/client", "internal/text", "internal/wait", "test/bench/kafka", "test/bench/servers", "test/chaos/powerfs", "test/harness/cluster", "test/harness/proctest"},
	"test/bench/growth":                {"broker/recordlog", "internal/bench", "internal/bench/client", "internal/text", "internal/wait", "stream", "test/bench/servers", "test/harness/cluster"},
	"test/bench/kafka":                 {"internal/bench/client", "test/bench/servers", "test/harness/cluster", "test/harness/proctest"},
	"test/bench/queues":                {"internal/bench", "internal/bench/client", "internal/text", "internal/wait", "test/bench/servers", "test/harness/cluster", "test/harness/proctest"},
	"test/bench/servers":               {"internal/bench/client", "internal/child", "internal/wait", "test/harness/cluster", "test/harness/proctest"},
	"test/chaos":                       {},
	"test/chaos/cmd/shardstream-chaos": {"test/chaos/report", "test/chaos/run", "test/chaos/saboteur", "test/harness/mutants", "test/harness/verdict"},
	"test/chaos/judge":                 {},
	"test/chaos/lab":                   {"test/chaos/network", "test/harness/cluster", "test/harness/proctest"},
	"test/chaos/load":                  {"internal/wait", "test/chaos/judge", "test/harness/pack", "test/harness/plainbody"},
	"test/chaos/network":               {},
	"test/chaos/pace":                  {"internal/wait"},
	"test/chaos/powerfs":               {},
	"test/chaos/powerfs/cmd/powerfs":   {"test/chaos/powerfs"},
	"test/chaos/report":                {"test/chaos/judge", "test/chaos/run"},
	"test/chaos/run":                   {"internal/wait", "test/chaos/judge", "test/chaos/lab", "test/chaos/load", "test/chaos/network", "test/chaos/pace", "test/chaos/powerfs", "test/harness/datadir", "test/harness/mutants", "test/harness/verdict"},
	"test/chaos/saboteur":              {"test/harness/mutants"},
	"test/cluster":                     {},
	"test/compat":                      {},
	"test/conformance":                 {},
	"test/deploy":                      {},
	"test/dist":                        {},
	"test/e2e":                         {},
	"test/flood":                       {},
	"test/harness/bubble":              {},
	"test/harness/certs":               {"internal/mtls", "internal/mtls/authority"},
	"test/harness/cluster":             {"internal/wait", "test/chaos/network", "test/harness/proctest"},
	"test/harness/datadir":             {"stream"},
	"test/harness/fileerrors":          {},
	"test/harness/form":                {},
	"test/harness/history":             {"test/harness/form", "test/harness/proctest"},
	"test/harness/idp":                 {},
	"test/harness/lake":                {"test/harness/proctest"},
	"test/harness/mutants":             {},
	"test/harness/pack":                {},
	"test/harness/plainbody":           {},
	"test/harness/proctest":            {"test/harness/plainbody"},
	"test/harness/simworld":            {"metadata", "proto/shardstream/v1", "stream"},
	"test/harness/slips":               {},
	"test/harness/testkit":             {},
	"test/harness/verdict":             {"internal/wait"},
	"test/kubernetes":                  {},
	"test/hosts":                       {},
	"test/model":                       {},
	"test/oracles":                     {},
	"test/qualify":                     {},
	"test/realclients":                 {},
	"test/recipes":                     {},
	"test/sim":                         {"broker/queues/dispatch", "broker/recordlog", "broker/replica", "broker/shards", "metadata", "proto/shardstream/v1", "stream"},
	"test/sweep":                       {},
	"test/statefulset":                 {},
}

// generated lists packages whose comments come from a generator.
var generated = []string{"proto/shardstream/v1"}

const module = "shardstream"

type goPackage struct {
	ImportPath, Dir                    string
	Imports                            []string
	GoFiles, TestGoFiles, XTestGoFiles []string
}

func (p goPackage) name() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")
}

func packages(t *testing.T) []goPackage {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,Imports,GoFiles,TestGoFiles,XTestGoFiles", "./...")
	cmd.Dir = ".."
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var list []goPackage
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p goPackage
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		list = append(list, p)
	}
	if len(list) < 5 {
		t.Fatalf("go list found only %d packages", len(list))
	}
	return list
}

func TestArrows(t *testing.T) {
	for _, p := range packages(t) {
		allowed, known := arrows[p.name()]
		if !known {
			t.Errorf("%s is not in arrows: add it with the packages that it may import", p.name())
			continue
		}
		for _, imported := range p.Imports {
			ours, is := strings.CutPrefix(imported, module+"/")
			if is && !slices.Contains(allowed, ours) {
				t.Errorf("%s imports %s, which arrows does not allow", p.name(), ours)
			}
			if p.name() == "stream" && strings.Contains(imported, ".") && !strings.HasPrefix(imported, "github.com/klauspost/compress/") {
				t.Errorf("stream imports %s, but may import only the standard library and the codecs of batches", imported)
			}
		}
	}
}

func folderOf(pkg string) string {
	folder, _, _ := strings.Cut(pkg, "/")
	return folder
}

func layerOf(folder string) int {
	return slices.IndexFunc(layers, func(layer []string) bool { return slices.Contains(layer, folder) })
}

// runsDown reports whether the order of the folders lets one package import another.
func runsDown(pkg, imported string) bool {
	switch from, to := folderOf(pkg), folderOf(imported); {
	case from == to || from == "test":
		return true
	case to == "raftfsm":
		return from == "broker"
	default:
		return layerOf(from) >= 0 && layerOf(from) < layerOf(to)
	}
}

// TestImportsRunDown holds the order of the folders, which no line in arrows can lift.
func TestImportsRunDown(t *testing.T) {
	for _, p := range packages(t) {
		if folder := folderOf(p.name()); layerOf(folder) < 0 && folder != "test" && folder != "deploy" {
			t.Errorf("%s is in a new top-level folder: ARCHITECTURE.md shows where code belongs", p.name())
		}
		for _, imported := range p.Imports {
			if ours, is := strings.CutPrefix(imported, module+"/"); is && !runsDown(p.name(), ours) {
				t.Errorf("%s imports %s, against the order of the folders in ARCHITECTURE.md", p.name(), ours)
			}
		}
	}
	for pkg, imported := range map[string]string{
		"internal/text": "metadata", "gateway/records": "broker/link", "stream": "proto/shardstream/v1",
		"cmd/shardstream": "raftfsm", "admin/lag": "raftfsm", "broker": "test/harness/bubble",
	} {
		if runsDown(pkg, imported) {
			t.Errorf("%s could import %s", pkg, imported)
		}
	}
}

// TestPackageComments checks that each package has exactly one package comment.
func TestPackageComments(t *testing.T) {
	for _, p := range packages(t) {
		if slices.Contains(generated, p.name()) {
			continue
		}
		files := p.GoFiles
		if len(files) == 0 {
			files = slices.Concat(p.TestGoFiles, p.XTestGoFiles)
		}
		var with []string
		for _, file := range files {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, file), nil, parser.PackageClauseOnly|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			if f.Doc != nil {
				with = append(with, file)
			}
		}
		if len(with) != 1 {
			t.Errorf("%s: %d package comments, want 1: %v", p.name(), len(with), with)
		}
	}
}
