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

// arrows lists the packages of this module that each package may import outside its tests. Gateway
// packages and broker packages never import each other.
var arrows = map[string][]string{
	"stream":                       {},
	"internal/tcp":                 {},
	"internal/throttle":            {},
	"internal/durable":             {},
	"internal/reload":              {},
	"internal/yamlfile":            {},
	"internal/bucket":              {"internal/durable"},
	"internal/rpc":                 {"proto/shardstream/v1"},
	"internal/mtls":                {"internal/reload", "internal/tcp"},
	"internal/mtls/authority":      {"internal/durable", "internal/mtls"},
	"proto":                        {},
	"proto/shardstream/v1":         {},
	"metadata":                     {"placement", "proto/shardstream/v1", "stream"},
	"raftfsm":                      {"internal/durable", "metadata", "proto/shardstream/v1", "stream"},
	"placement":                    {"stream"},
	"placement/ondemand":           {"stream"},
	"gateway/channels/delivery":    {"proto/shardstream/v1"},
	"gateway/channels/destination": {"internal/bucket", "internal/yamlfile", "proto/shardstream/v1", "stream"},
	"gateway/channels/keys":        {"proto/shardstream/v1"},
	"gateway/channels/objects":     {"gateway/channels/delivery", "gateway/channels/keys", "internal/bucket", "proto/shardstream/v1", "stream"},
	"internal/leasestore":          {"proto/shardstream/v1"},
	"admin/lag":                    {"internal/leasestore", "metadata", "proto/shardstream/v1", "stream"},
	"broker/recordlog":             {"broker/recordlog/vfs", "stream"},
	"broker/recordlog/vfs":         {"internal/durable"},
	"broker/member":                {"internal/reload", "internal/mtls", "stream", "internal/tcp"},
	"broker/member/memnet":         {},
	"broker/replica":               {"broker/recordlog", "proto/shardstream/v1", "stream"},
	"broker/link":                  {"internal/rpc", "metadata", "proto/shardstream/v1", "raftfsm", "stream"},
	"broker/restart":               {"internal/text", "metadata", "proto/shardstream/v1", "raftfsm", "stream"},
	"broker/controller":            {"broker/link", "broker/restart", "metadata", "placement/ondemand", "placement", "proto/shardstream/v1", "raftfsm", "stream"},
	"broker/founding":              {"broker/link", "broker/member", "internal/durable", "proto/shardstream/v1", "stream"},
	"broker/archive/chunk":         {"stream"},
	"broker/archive":               {"broker/link", "broker/recordlog", "broker/replica", "broker/archive/chunk", "internal/bucket", "metadata", "proto/shardstream/v1", "stream"},
	"broker/shards":                {"broker/archive", "broker/link", "broker/recordlog", "broker/replica", "metadata", "proto/shardstream/v1", "stream", "internal/throttle"},
	"broker/ledger":                {"broker/link", "broker/replica", "broker/shards", "metadata", "proto/shardstream/v1", "stream"},
	"broker/queues/dispatch":       {"broker/ledger", "metadata", "proto/shardstream/v1", "stream"},
	"broker/leases":                {"broker/ledger", "broker/link", "broker/shards", "internal/leasestore", "metadata", "proto/shardstream/v1", "stream"},
	"broker/queues":                {"broker/queues/dispatch", "broker/ledger", "broker/link", "broker/shards", "metadata", "proto/shardstream/v1", "stream"},
	"broker":                       {"broker/archive", "broker/controller", "broker/founding", "broker/leases", "broker/link", "broker/member", "broker/queues", "broker/recordlog", "broker/recordlog/vfs", "broker/replica", "broker/restart", "broker/shards", "internal/rpc", "internal/durable", "admin/support", "internal/tracing", "admin/lag", "metadata", "internal/mtls", "placement/ondemand", "placement", "proto/shardstream/v1", "raftfsm", "stream", "internal/tcp", "internal/throttle"},
	"broker/backup":                {"broker", "broker/archive", "broker/recordlog", "broker/archive/chunk", "internal/bucket", "admin/health", "internal/wait", "metadata", "internal/mtls", "proto/shardstream/v1", "stream"},
	"gateway/kinesis":              {"stream"},
	"gateway/leases/dynamodb":      {"internal/leasestore", "proto/shardstream/v1"},
	"gateway/access/sigv4":         {},
	"gateway/access/audit":         {"internal/throttle"},
	"gateway/faults":               {"stream"},
	"gateway/access/policy":        {"stream"},
	"gateway/access/quota":         {"internal/throttle"},
	"gateway/access/credentials":   {"gateway/leases/dynamodb", "gateway/kinesis", "gateway/access/policy", "gateway/access/quota", "gateway/access/sigv4", "internal/yamlfile", "stream"},
	"gateway/kms":                  {"internal/durable", "stream"},
	"gateway/brokers":              {"internal/rpc", "internal/mtls", "proto/shardstream/v1", "stream", "internal/tcp"},
	"gateway/metrics":              {"gateway/kinesis", "gateway/access/quota", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/console/traffic":      {"gateway/metrics", "metadata", "proto/shardstream/v1", "stream", "internal/throttle"},
	"gateway/mirror":               {"gateway/metrics", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/console/overview":     {"admin/health", "internal/memo", "admin/lag", "metadata", "proto/shardstream/v1"},
	"gateway/transport":            {"gateway/kinesis", "gateway/metrics", "stream"},
	"gateway/operation":            {"gateway/channels/destination", "gateway/access/audit", "gateway/brokers", "gateway/access/credentials", "gateway/faults", "gateway/kinesis", "gateway/kms", "gateway/metrics", "gateway/mirror", "gateway/access/policy", "gateway/access/quota", "gateway/access/sigv4", "gateway/transport", "admin/support", "internal/tracing", "internal/wait", "metadata", "proto/shardstream/v1", "stream", "internal/throttle"},
	"gateway/resources":            {"gateway/kinesis", "gateway/operation", "gateway/access/policy", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/streams":              {"gateway/kinesis", "gateway/kms", "gateway/operation", "gateway/resources", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/channels":             {"gateway/channels/delivery", "gateway/channels/destination", "gateway/channels/iceberg/columns", "gateway/channels/keys", "gateway/kinesis", "gateway/operation", "gateway/records", "gateway/resources", "gateway/transport", "admin/lag", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/queues":               {"gateway/kms", "gateway/transport", "internal/wait", "gateway/consumers", "gateway/kinesis", "gateway/operation", "gateway/records", "gateway/resources", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/records":              {"gateway/faults", "gateway/kinesis", "gateway/kms", "gateway/metrics", "gateway/operation", "gateway/transport", "internal/rpc", "metadata", "proto/shardstream/v1", "stream", "internal/throttle"},
	"gateway/consumers":            {"gateway/kinesis", "gateway/metrics", "gateway/operation", "gateway/records", "gateway/resources", "gateway/transport", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/console/tail":         {"gateway/kinesis", "gateway/operation", "gateway/records", "metadata", "proto/shardstream/v1", "stream", "internal/throttle"},
	"gateway/channels/rounds":      {"gateway/channels/delivery", "gateway/channels/destination", "gateway/channels/iceberg", "gateway/channels/iceberg/catalog", "gateway/channels/keys", "gateway/channels/objects", "gateway/operation", "gateway/records", "internal/bucket", "internal/rpc", "internal/wait", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/leases":               {"gateway/leases/dynamodb", "gateway/kinesis", "gateway/operation", "gateway/transport", "internal/leasestore", "metadata", "proto/shardstream/v1", "stream"},
	"gateway/awsquery":             {"gateway/kinesis", "gateway/transport"},
	"gateway/cloudwatch":           {"gateway/awsquery", "gateway/kinesis", "gateway/operation", "gateway/transport"},
	"gateway/sts":                  {"gateway/awsquery", "gateway/kinesis", "gateway/operation", "gateway/transport", "stream"},
	"internal/memo":                {},
	"gateway/console":              {"gateway/faults", "gateway/kinesis", "gateway/operation", "gateway/console/overview", "gateway/console/tail", "gateway/console/traffic", "gateway/transport", "admin/support", "admin/lag", "metadata", "proto/shardstream/v1", "internal/throttle"},
	"gateway":                      {"gateway/channels", "gateway/cloudwatch", "gateway/console", "gateway/consumers", "gateway/queues", "gateway/leases", "gateway/metrics", "gateway/operation", "gateway/queues", "gateway/records", "gateway/resources", "gateway/channels/rounds", "gateway/streams", "gateway/sts", "gateway/transport", "metadata", "stream"},
	// Iceberg tables.
	"gateway/channels/iceberg/columns":  {},
	"gateway/channels/iceberg/rows":     {"gateway/channels/iceberg/columns"},
	"gateway/channels/iceberg/avro":     {},
	"gateway/channels/iceberg/manifest": {"gateway/channels/iceberg/avro"},
	"gateway/channels/iceberg/catalog":  {},
	"gateway/channels/iceberg":          {"gateway/channels/delivery", "gateway/channels/iceberg/catalog", "gateway/channels/iceberg/columns", "gateway/channels/iceberg/manifest", "gateway/channels/iceberg/rows", "internal/bucket", "proto/shardstream/v1"},
	// The command and its helpers.
	"internal/text":           {},
	"internal/wait":           {},
	"admin/support":           {"internal/wait", "metadata", "proto/shardstream/v1"},
	"internal/tracing":        {"proto/shardstream/v1"},
	"internal/child":          {},
	"cmd/internal/kubernetes": {"internal/mtls", "internal/mtls/authority"},
	"cmd/internal/playground": {"gateway/faults", "internal/child", "internal/text", "internal/wait", "internal/tcp"},
	"cmd/internal/sdk":        {"admin/lag", "internal/text", "internal/wait", "proto/shardstream/v1"},
	"cmd/internal/work":       {"cmd/internal/sdk", "internal/wait"},
	"admin/health":            {"internal/text", "metadata", "internal/mtls", "placement", "proto/shardstream/v1", "stream"},
	"admin/health/healthtest": {"admin/health", "metadata", "proto/shardstream/v1"},
	"internal/bench":          {"gateway/kinesis", "internal/bench/client", "internal/text", "internal/wait", "stream"},
	"internal/bench/client":   {},
	"cmd/shardstream":         {"broker/backup", "broker", "broker/archive", "broker/member", "broker/recordlog", "broker/restart", "gateway/channels/delivery", "gateway/channels/destination", "gateway", "gateway/access/audit", "gateway/brokers", "gateway/console", "gateway/access/credentials", "gateway/faults", "gateway/kms", "internal/bench", "internal/bench/client", "internal/bucket", "cmd/internal/sdk", "admin/health", "cmd/internal/kubernetes", "cmd/internal/sdk", "cmd/internal/playground", "cmd/internal/sdk", "internal/reload", "admin/support", "internal/text", "internal/tracing", "internal/wait", "cmd/internal/work", "internal/yamlfile", "admin/lag", "metadata", "internal/mtls", "internal/mtls/authority", "placement/ondemand", "proto/shardstream/v1", "stream", "internal/tcp"},
	// Tests, and the programs that they run.
	"test":                             {},
	"test/harness/certs":               {"internal/mtls", "internal/mtls/authority"},
	"test/harness/bubble":              {},
	"test/bench/queues":                {"internal/bench", "internal/bench/client", "internal/text", "internal/wait", "test/bench/servers"},
	"test/bench/compare":               {"internal/bench", "internal/bench/client", "internal/text", "internal/wait", "test/chaos/powerfs", "test/bench/servers"},
	"test/bench/servers":               {"internal/bench/client", "internal/child", "internal/wait"},
	"test/harness/lake":                {"test/harness/proctest"},
	"test/harness/history":             {"test/harness/proctest"},
	"test/harness/proctest":            {"test/harness/plainbody"},
	"test/sim":                         {"broker/queues/dispatch", "broker/recordlog", "broker/replica", "broker/shards", "metadata", "proto/shardstream/v1", "stream"},
	"test/harness/mutants":             {},
	"test/harness/plainbody":           {},
	"test/chaos/judge":                 {},
	"test/chaos/load":                  {"internal/wait", "test/chaos/judge", "test/harness/plainbody"},
	"test/chaos/pace":                  {"internal/wait"},
	"test/chaos/run":                   {"internal/wait", "test/chaos/judge", "test/chaos/lab", "test/chaos/load", "test/chaos/network", "test/chaos/pace", "test/chaos/powerfs", "test/harness/mutants"},
	"test/chaos":                       {},
	"test/chaos/saboteur":              {"test/harness/mutants"},
	"test/chaos/report":                {"test/chaos/judge", "test/chaos/run"},
	"test/chaos/cmd/shardstream-chaos": {"test/chaos/report", "test/chaos/run", "test/chaos/saboteur", "test/harness/mutants"},
	"test/chaos/lab":                   {"internal/wait", "test/chaos/network"},
	"test/chaos/network":               {},
	"test/compat":                      {},
	"test/conformance":                 {},
	"test/chaos/powerfs":               {},
	"test/chaos/powerfs/cmd/powerfs":   {"test/chaos/powerfs", "test/harness/mutants"},
	"test/flood":                       {},
	"test/model":                       {},
	"test/e2e":                         {},
	"test/cluster":                     {},
	"test/deploy":                      {},
	"test/kubernetes":                  {},
	"test/oracles":                     {},
	"test/realclients":                 {},
	"test/statefulset":                 {},
	"deploy/healthcheck":               {},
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
			if p.name() == "stream" && strings.Contains(imported, ".") {
				t.Errorf("stream imports %s, but may import only the standard library", imported)
			}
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
