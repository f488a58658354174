// Package deploy checks the files below deploy/ without a network, a cluster or Docker: each file
// must fit its schema, each flag and metric in it must exist, and related settings must agree.
//
// The tests also plant mistakes in the files, which the checks must find.
package deploy

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

const root = "../../.."

// program is the path of the shardstream program, which TestMain builds.
var program string

func TestMain(m *testing.M) {
	form.SlowSuite()
	os.Exit(proctest.Run(&program, m.Run))
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	must(t, err)
	return string(text)
}

// documents splits a YAML file into its documents. An anchor is known only in its own document, as
// in Kubernetes.
func documents(text string) []string {
	return regexp.MustCompile(`(?m)^---$`).Split(text, -1)
}

// strictly decodes a YAML document. Unknown and repeated keys are errors.
func strictly(text string, to any) error {
	d := yaml.NewDecoder(strings.NewReader(text))
	d.KnownFields(true)
	return d.Decode(to)
}

// command is a command of the program with its flags, as a container or unit runs it.
type command struct {
	name  string            // such as "broker" or "cluster status"
	flags map[string]string // without the leading dashes
}

// commandOf parses arguments of the program. Flags must have the form --name=value.
func commandOf(args []string) (command, error) {
	c := command{flags: map[string]string{}}
	for _, a := range args {
		name, value, hasValue := strings.Cut(strings.TrimPrefix(a, "--"), "=")
		switch {
		case !strings.HasPrefix(a, "-"):
			c.name = strings.TrimSpace(c.name + " " + a)
		case !strings.HasPrefix(a, "--") || !hasValue:
			return c, fmt.Errorf("%q is neither the command nor --flag=value", a)
		default:
			c.flags[name] = value
		}
	}
	return c, nil
}

// setDefault adds a setting from the environment or a file, unless flag is empty or already set.
func (c command) setDefault(flag, value string) {
	if _, set := c.flags[flag]; !set && flag != "" {
		c.flags[flag] = value
	}
}

// unknownFlags returns a problem for each flag that the command does not have.
func (c command) unknownFlags(t *testing.T) (problems []string) {
	t.Helper()
	known := flagsOf(t, c.name)
	for name := range c.flags {
		if _, ok := known[name]; !ok {
			problems = append(problems, fmt.Sprintf("'shardstream %s' has no flag --%s", c.name, name))
		}
	}
	return problems
}

// port returns the port of an address flag, or of the flag's default.
func (c command) port(t *testing.T, flag string) string {
	t.Helper()
	address := c.flags[flag]
	if address == "" {
		address = flagsOf(t, c.name)[flag]
	}
	return address[strings.LastIndex(address, ":")+1:]
}

// shutdownTimeout returns the value of --shutdown-timeout, or its default.
func (c command) shutdownTimeout(t *testing.T) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(c.flags["shutdown-timeout"])
	if err != nil {
		if d, err = time.ParseDuration(flagsOf(t, c.name)["shutdown-timeout"]); err != nil {
			t.Fatalf("'shardstream %s' has no default of --shutdown-timeout: %v", c.name, err)
		}
	}
	return d
}

var (
	helpFlag = regexp.MustCompile(`(?m)^ +(?:-\w, +)?--(?:\[no-\])?([a-z0-9-]+)`)
	capital  = regexp.MustCompile(`([a-z])([A-Z])`)
	helps    sync.Map // caches the results of flagsOf by command
)

// flagsOf returns the flags in the command's help, with their defaults. The defaults come from the
// source, because the help does not have all of them.
func flagsOf(t *testing.T, name string) map[string]string {
	t.Helper()
	if f, ok := helps.Load(name); ok {
		return f.(map[string]string)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, strings.Fields(name+" --help")...).Output()
	if err != nil {
		t.Fatalf("shardstream %s --help: %v", name, err)
	}
	flags, defaults := map[string]string{}, defaultsOf(t, name)
	for _, m := range helpFlag.FindAllSubmatch(out, -1) {
		flags[string(m[1])] = defaults[string(m[1])]
	}
	helps.Store(name, flags)
	return flags
}

// defaultsOf reads the defaults from the struct tags of the command.
func defaultsOf(t *testing.T, name string) map[string]string {
	t.Helper()
	path := filepath.Join(root, "cmd/internal/operate", strings.Fields(name)[0]+".go")
	if name == "dev" || name == "broker" || name == "gateway" {
		path = filepath.Join(root, "cmd/internal/serve", name+".go")
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	must(t, err)
	defaults := map[string]string{}
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.TypeSpec)
		if !ok || !strings.EqualFold(spec.Name.Name, name+"Cmd") {
			return true
		}
		for _, f := range spec.Type.(*ast.StructType).Fields.List {
			if f.Tag == nil || len(f.Names) != 1 {
				continue
			}
			tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`"))
			flag := tag.Get("name")
			if flag == "" {
				flag = strings.ToLower(capital.ReplaceAllString(f.Names[0].Name, "$1-$2"))
			}
			defaults[flag] = tag.Get("default")
		}
		return false
	})
	return defaults
}

func TestFlagsOf(t *testing.T) {
	for _, tt := range []struct{ command, flag, want string }{
		{"broker", "grpc-listen", ":7070"},
		{"broker", "shutdown-timeout", "30s"},
		{"gateway", "listen", ":4567"},
		{"gateway", "shutdown-timeout", "30s"},
	} {
		if got, ok := flagsOf(t, tt.command)[tt.flag]; !ok || got != tt.want {
			t.Errorf("%s --%s: default %q, %v; want %q", tt.command, tt.flag, got, ok, tt.want)
		}
	}
	if _, ok := flagsOf(t, "gateway")["join"]; ok {
		t.Error("a gateway has --join")
	}
}

// settingFlag returns the flag name for a SHARDSTREAM_ variable, or "" for other variables.
func settingFlag(variable string) string {
	name, ours := strings.CutPrefix(variable, "SHARDSTREAM_")
	if !ours {
		return ""
	}
	return strings.ReplaceAll(strings.ToLower(name), "_", "-")
}

// mistake changes a file so that a check must find a problem.
type mistake struct {
	name, from, to string
	want           string // text that one of the reported problems must contain
}

// breakIt verifies that check accepts the text good and finds each mistake.
func breakIt(t *testing.T, good string, check func(text string) []string, mistakes []mistake) {
	t.Helper()
	if problems := check(good); len(problems) > 0 {
		t.Errorf("problems in the unchanged file: %s", strings.Join(problems, "\n"))
	}
	for _, m := range mistakes {
		if !strings.Contains(good, m.from) {
			t.Errorf("%s: the file does not contain %q", m.name, m.from)
			continue
		}
		problems := check(strings.ReplaceAll(good, m.from, m.to))
		if !slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, m.want) }) {
			t.Errorf("%s: found %q, want %q", m.name, problems, m.want)
		}
	}
}
