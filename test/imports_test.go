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

// groups lists the folders of each server. A folder may import only later folders. "." is the server's own package.
var groups = map[string][]string{
	"gateway": {".", "console", "delivery", "api", "cluster", "transport", "metrics", "access", "kinesis"},
	"broker":  {"backup", ".", "consumers", "api", "control", "replication", "membership", "storage"},
}

// A ban forbids imports that the layers allow. Each path also stands for the packages below it.
type ban struct {
	packages []string
	imports  []string
	reason   string
}

var bans = []ban{
	{
		packages: []string{"gateway/access", "gateway/delivery/assign", "gateway/cluster/brokers", "gateway/kinesis", "gateway/delivery/mirrors/copier"},
		imports:  []string{"gateway/api/operation", "gateway/transport", "gateway/cluster/metacache"},
		reason:   "its tests run without a gateway",
	},
	{
		packages: []string{"gateway/delivery/assign", "gateway/delivery/mirrors"},
		imports:  []string{"gateway/delivery/mappings"},
		reason:   "what mappings and mirrors share has a package of its own",
	},
	{
		packages: []string{"broker/storage/recordlog", "broker/replication/replica", "broker/consumers/queues/dispatch"},
		imports:  []string{"raftfsm", "broker/membership/link", "broker/membership/member", "internal/rpc", "internal/tcp", "google.golang.org/grpc"},
		reason:   "test/faults/sim runs it on a simulated network",
	},
	{
		packages: []string{"metadata", "placement"},
		imports:  []string{"internal", "os", "net/http", "crypto/rand"},
		reason:   "every broker must compute the same result from the same input",
	},
	{
		packages: []string{"cmd/internal/sdk", "cmd/internal/mirror/api", "cmd/internal/input", "cmd/internal/work", "cmd/internal/function"},
		imports:  []string{"gateway", "broker"},
		reason:   "it is a client, which also works with AWS and with other releases",
	},
	{
		packages: []string{"cmd/internal/use", "cmd/internal/operate", "cmd/internal/control", "cmd/internal/sdk"},
		imports:  []string{"cmd/internal/mirror"},
		reason:   "the mirror commands have one home",
	},
}

// within reports whether pkg is one of the paths or lies below one.
func within(pkg string, paths []string) bool {
	return slices.ContainsFunc(paths, func(path string) bool { return pkg == path || strings.HasPrefix(pkg, path+"/") })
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

func TestBannedImports(t *testing.T) {
	for _, p := range packages(t) {
		for _, imported := range p.Imports {
			imported = strings.TrimPrefix(imported, module+"/")
			for _, b := range bans {
				if within(p.name(), b.packages) && within(imported, b.imports) {
					t.Errorf("%s may not import %s, because %s", p.name(), imported, b.reason)
				}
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
	case imported == "deploy": // it only embeds files
		return from == "cmd"
	default:
		return layerOf(from) >= 0 && layerOf(from) < layerOf(to)
	}
}

// TestImportsRunDown checks the order of the top-level folders.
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
		"internal/text": "metadata", "gateway/api/records": "broker/membership/link", "stream": "proto/shardstream/v1",
		"cmd/shardstream": "raftfsm", "admin/lag": "raftfsm", "broker": "test/harness/bubble",
	} {
		if runsDown(pkg, imported) {
			t.Errorf("%s could import %s", pkg, imported)
		}
	}
}

// groupOf returns the index of a package's folder in the groups of its server, or -1.
func groupOf(pkg string) int {
	server, below, isBelow := strings.Cut(pkg, "/")
	if !isBelow {
		return slices.Index(groups[server], ".")
	}
	return slices.Index(groups[server], folderOf(below))
}

// TestGroupsImportDownwards checks the order of the folders within the gateway and within the broker.
func TestGroupsImportDownwards(t *testing.T) {
	for _, p := range packages(t) {
		server := folderOf(p.name())
		if groups[server] == nil {
			continue
		}
		group := groupOf(p.name())
		if group < 0 {
			t.Errorf("%s is in none of the groups in %s/DESIGN.md", p.name(), server)
		}
		for _, imported := range p.Imports {
			imported = strings.TrimPrefix(imported, module+"/")
			if folderOf(imported) == server && groupOf(imported) < group {
				t.Errorf("%s imports %s, against the order of the groups in %s/DESIGN.md", p.name(), imported, server)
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
