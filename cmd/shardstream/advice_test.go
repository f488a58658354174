package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/advice"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
)

func TestEachCommandHasTheFlagsOfItsRoute(t *testing.T) {
	console, err := os.ReadFile("../../gateway/console/web/src/lib/advice.ts")
	must(t, err)
	inConsole := func(name, path string) bool {
		pattern := regexp.MustCompile(name + ` =\s+/(.*)/;`).FindSubmatch(console)[1]
		return regexp.MustCompile(string(pattern)).MatchString(path)
	}
	flags := map[advice.Route]string{
		advice.Gateway: "profile endpoint region", advice.Brokers: "profile broker certs", advice.Either: "profile endpoint region broker certs",
	}
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(true) {
		path := cli.CommandPath(n)
		route := advice.RouteOf(strings.Fields(path))
		if _, callsCluster := n.Target.Addr().Interface().(connect.Command); callsCluster != (route != advice.Local) {
			t.Errorf("correct the route of %q in package advice", path)
		}
		for name := range strings.FieldsSeq(flags[route]) {
			if !slices.ContainsFunc(n.Flags, func(f *kong.Flag) bool { return f.Name == name }) {
				t.Errorf("advice adds --%s to %q, which lacks that flag", name, path)
			}
		}
		callsCluster := inConsole("callsCluster", path) && !inConsole("isLocal", path)
		if callsCluster != (route != advice.Local) || callsCluster && inConsole("needsBrokers", path) != (route == advice.Brokers) {
			t.Errorf("correct the route of %q in the console's advice.ts", path)
		}
	}
}

func TestConsolePagesNameTheirCluster(t *testing.T) {
	pages, _ := filepath.Glob("../../gateway/console/web/src/*/*.tsx")
	literal := regexp.MustCompile(`>\s*shardstream ([a-z -]+)`)
	for _, page := range pages {
		source, err := os.ReadFile(page)
		must(t, err)
		for _, m := range literal.FindAllStringSubmatch(string(source), -1) {
			if advice.RouteOf(strings.Fields(m[1])) != advice.Local {
				t.Errorf("%s: pass %q through forThisCluster", page, m[1])
			}
		}
	}
}

// TestSuggestedCommandsEndClearly finds prose that directly follows a command, where it would get the command's flags.
func TestSuggestedCommandsEndClearly(t *testing.T) {
	root, files := kong.Must(new(commandLine)).Model.Node, token.NewFileSet()
	suggested := regexp.MustCompile("shardstream ([^'`;(\n]*?) --profile END")
	inspect := func(n ast.Node) bool {
		if literal, ok := n.(*ast.BasicLit); ok {
			text, _ := strconv.Unquote(literal.Value)
			for _, m := range suggested.FindAllStringSubmatch(advice.Target{Profile: "END"}.Apply(text), -1) {
				if hasExtraWords(root, m[1]) {
					t.Errorf("%s: %q is no command: correct it, or put it in quotes", files.Position(n.Pos()), m[1])
				}
			}
		}
		f, isFunction := n.(*ast.FuncDecl)
		return !isFunction || f.Name.Name != "Help"
	}
	for _, dir := range []string{"admin", "broker", "cmd", "gateway", "internal", "metadata"} {
		must(t, filepath.WalkDir("../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			if filepath.Base(path) == "node_modules" {
				return fs.SkipDir
			}
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err == nil {
				ast.Inspect(file, inspect)
			}
			return err
		}))
	}
}

func hasExtraWords(n *kong.Node, line string) bool {
	var arguments int
	var mayBeValue bool
	for word := range strings.FieldsSeq(line) {
		child := slices.IndexFunc(n.Children, func(c *kong.Node) bool { return c.Name == word })
		isFlag := strings.HasPrefix(word, "-")
		switch {
		case child >= 0:
			n = n.Children[child]
		case !isFlag && !mayBeValue && !strings.HasPrefix(word, "%"):
			arguments++
		}
		mayBeValue = isFlag
	}
	return arguments > len(n.Positional) || strings.HasSuffix(line, ".")
}

func TestAdviceTarget(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "config", "[profile app]\nendpoint_url=http://a:1\n[profile ops]\nendpoint_url=http://a:1\nservices=s\n[services s]\nshardstream=\n broker=a:7070\n certs=c\n")
	writeFile(t, "file.yaml", "queue: {endpoint: 'http://f:1'}")
	t.Setenv("AWS_CONFIG_FILE", "config")
	const noGateway, noBroker = "--endpoint GATEWAY_URL", "--broker HOST:PORT"
	for _, c := range []struct{ variable, line, gateway, brokers string }{
		{"", "queue list", "", ""},
		{"", "cluster status", "", ""},
		{"", "queue list --endpoint http://g:1 --region r", "--endpoint http://g:1 --region r", noBroker},
		{"", "queue list --endpoint aws", "--endpoint aws --region us-east-1", noBroker},
		{"", "queue list --config file.yaml", "--endpoint http://f:1", noBroker},
		{"", "backup dir --broker a:7070,b:1 --certs c", noGateway, "--broker a:7070,b:1 --certs c"},
		{"", "stream purge --broker b:7070", noGateway, "--broker b:7070"},
		{"", "stream list --endpoint http://g:1 --broker b:7070", "--endpoint http://g:1", "--broker b:7070"},
		{"", "bench put --profile app", "--profile app", "--profile app " + noBroker},
		{"", "cluster status --profile ops", "--profile ops", "--profile ops"},
		{"", "cluster status --profile ops --broker b:7070", "--profile ops " + noGateway, "--profile ops --broker b:7070"},
		{"", "stream list --profile ops --endpoint http://g:1", "--profile ops --endpoint http://g:1", "--profile ops " + noBroker},
		{"SHARDSTREAM_PROFILE=ops", "stream list", "--profile ops", "--profile ops"},
		{"AWS_ENDPOINT_URL=http://g:1", "queue list", "--endpoint http://g:1", noBroker},
		{"AWS_ENDPOINT_URL=http://g:1", "stream list --broker b:7070", noGateway, "--broker b:7070"},
		{"AWS_ENDPOINT_URL=http://g:1", "cluster status", "--endpoint http://127.0.0.1:4567", "--broker 127.0.0.1:7070"},
		{"SHARDSTREAM_BROKER=b:7070", "stream list --endpoint http://g:1", "--endpoint http://g:1", noBroker},
	} {
		t.Run(c.variable+" "+c.line, func(t *testing.T) {
			if name, value, ok := strings.Cut(c.variable, "="); ok {
				t.Setenv(name, value)
			}
			command, err := newParser(t, new(commandLine), io.Discard).Parse(strings.Fields(c.line))
			must(t, err)
			target := command.Selected().Target.Addr().Interface().(connect.Command).AdviceTarget()
			for line, want := range map[string]string{"shardstream tail s": c.gateway, "shardstream cluster status": c.brokers} {
				if got := target.Apply(line); got != strings.TrimSpace(line+" "+want) {
					t.Errorf("got %q, want the flags %q", got, want)
				}
			}
		})
	}
}
