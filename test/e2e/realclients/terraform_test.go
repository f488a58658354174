package realclients

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// TestTerraform takes the resources of test/clients/terraform/main.tf through their life with
// OpenTofu and Terraform's AWS provider. Each change must happen in place, and leave an empty plan.
func TestTerraform(t *testing.T) {
	r := trial(t, "OpenTofu, with Terraform's AWS provider", "JSON, HTTP/1.1",
		"a stream, a consumer, a policy, a mapping and two tables: apply, two changes and an import, each with an empty plan after it; destroy")
	r.needs(t, "terraform")
	const installer = "test/clients/terraform/install.sh"
	r.version = versionIn(installer, "opentofu=")(t) + ", provider " + versionIn(installer, "provider=")(t)

	const account = "111122223333"
	s := startServer(t, "--account-id", account, "--stream", "failed", "--function", "charge=http://"+proctest.Addresses(t, 1)[0])
	env := append(startProvider(t, s), "TF_VAR_endpoint="+s.endpoint, "TF_VAR_account="+account)

	first := newWorkspace(t, env)
	for step, want := range []string{"6 added, 0 changed, 0 destroyed", "0 added, 6 changed, 0 destroyed", "0 added, 6 changed, 0 destroyed"} {
		first.step = step
		first.apply(t, want)
	}

	second := newWorkspace(t, env)
	second.step = first.step
	var imports []byte
	for address, id := range first.ids(t) {
		imports = fmt.Appendf(imports, "import {\n  to = %s\n  id = %q\n}\n", address, id)
	}
	second.write(t, "imports.tf", imports)
	second.apply(t, "6 imported, 0 added, 0 changed, 0 destroyed")

	second.run(t, "Resources: 6 destroyed", "destroy", "-auto-approve")
	streams, err := s.client(t).ListStreams(t.Context(), &kinesis.ListStreamsInput{})
	must(t, err)
	var tables struct{ TableNames []string }
	s.call(t, "ListTables", struct{}{}, &tables)
	if left := slices.Concat(streams.StreamNames, tables.TableNames); !slices.Equal(left, []string{"failed"}) {
		t.Errorf("destroy has left %v, want only the server's own stream", left)
	}
}

// startProvider starts the AWS provider, and returns an environment that makes OpenTofu use this
// process. Otherwise each command starts the provider up to four times, at seconds per start. The
// provider's log has each request and its answer.
func startProvider(t *testing.T, s *server) []string {
	t.Helper()
	programs, _ := filepath.Glob(proctest.Repository(".cache", "clients", "terraform", "plugins", "*", "hashicorp", "aws", "*", "*", "terraform-provider-aws*"))
	if len(programs) != 1 {
		t.Fatalf("want one installed provider, found %v", programs)
	}
	// AWS_ENDPOINT_URL covers the services that the configuration doesn't name.
	env := slices.DeleteFunc(clientEnv("AWS_ENDPOINT_URL="+s.endpoint), func(v string) bool { return strings.HasPrefix(v, "TF_") })
	env = append(env, "TF_CLI_CONFIG_FILE="+os.DevNull, "TF_LOG_SDK=error", "TMPDIR="+t.TempDir())
	p := launch(t, "provider", env, nil, programs[0], "-debug")
	proctest.Eventually(t, func() error {
		must(t, p.Err())
		_, rest, _ := strings.Cut(p.Output(), "TF_REATTACH_PROVIDERS='")
		address, _, printed := strings.Cut(rest, "'")
		if !printed {
			return fmt.Errorf("the provider has printed no address:\n%s", p.LastLines(8))
		}
		env = append(env, "TF_REATTACH_PROVIDERS="+address)
		return nil
	})
	return env
}

// workspace is a directory with a copy of the configuration and its own state.
type workspace struct {
	dir  string
	env  []string
	step int // the configuration's variable
}

func newWorkspace(t *testing.T, env []string) *workspace {
	t.Helper()
	configuration, err := os.ReadFile(proctest.Repository("test", "clients", "terraform", "main.tf"))
	must(t, err)
	w := &workspace{dir: t.TempDir(), env: env}
	w.write(t, "main.tf", configuration)
	return w
}

func (w *workspace) write(t *testing.T, name string, text []byte) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(w.dir, name), text, 0o644))
}

// run runs a command of OpenTofu, which must succeed and print want.
func (w *workspace) run(t *testing.T, want string, args ...string) {
	t.Helper()
	argv := slices.Concat([]string{proctest.Repository(".cache", "clients", "terraform", "bin", "tofu"), "-chdir=" + w.dir},
		args, []string{"-no-color", "-input=false", fmt.Sprint("-var=step=", w.step)})
	p := launch(t, "tofu", w.env, nil, argv...)
	if status := p.Wait(t); status != 0 || !strings.Contains(p.Output(), want) {
		t.Fatalf("step %d: %s must succeed and print %q, but has status %d after:\n%s", w.step, args[0], want, status, p.Output())
	}
}

// apply applies the configuration, and checks its summary and that the next plan is empty.
func (w *workspace) apply(t *testing.T, summary string) {
	t.Helper()
	w.run(t, "Resources: "+summary, "apply", "-auto-approve")
	w.run(t, "No changes.", "plan", "-detailed-exitcode")
}

// ids returns the id that imports each resource, by the resource's address.
func (w *workspace) ids(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(w.dir, "terraform.tfstate"))
	must(t, err)
	var state struct {
		Outputs struct {
			IDs struct{ Value map[string]string }
		}
	}
	must(t, json.Unmarshal(text, &state))
	return state.Outputs.IDs.Value
}
