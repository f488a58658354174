package deploy

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"shardstream/test/harness/proctest"
)

// etc is where all installations keep their folders from setup.sh.
const etc = "/etc/shardstream/"

// protections lists the settings that each shipped command must have.
var protections = map[string]map[string]string{
	"broker":         {"certs": etc + "broker"},
	"cluster status": {"certs": etc + "operator"},
	"dev":            {"tls": "true", "auth": "sigv4", "credentials": etc + "keys/keys.yaml", "audit-log": "-"},
	"gateway": {
		"certs": etc + "gateway", "tls-cert": etc + "gateway/tls.crt", "tls-key": etc + "gateway/tls.key",
		"auth": "sigv4", "credentials": etc + "keys/keys.yaml", "audit-log": "-",
	},
}

// harmless lists the other settings that a shipped file may have. A list of dangerous settings
// would miss flags that the program gets later.
var harmless = strings.Fields(`advertise bootstrap-expect broker brokers config data-dir gossip-listen grpc-listen http-listen
	interval join json listen log-format max-in-flight node-id raft-listen shutdown-timeout watch zone`)

// unprotected returns a problem for each protection that the command lacks or may turn off.
func (c command) unprotected() (problems []string) {
	for flag, want := range protections[c.name] {
		if c.flags[flag] != want {
			problems = append(problems, fmt.Sprintf("%s: got %q, want --%s=%s", c.name, c.flags[flag], flag, want))
		}
	}
	for flag := range c.flags {
		if protections[c.name][flag] == "" && !slices.Contains(harmless, flag) {
			problems = append(problems, fmt.Sprintf("%s: --%s weakens a protection, or is missing from the list harmless", c.name, flag))
		}
	}
	return problems
}

// wrongSecrets returns a problem unless a container mounts exactly the folders of setup.sh that its
// command reads. mounted has the folders' names by mount path.
func (c command) wrongSecrets(mounted map[string]string) []string {
	want := map[string]string{c.flags["certs"]: path.Base(c.flags["certs"])}
	if file, ok := c.flags["credentials"]; ok {
		want[path.Dir(file)] = "keys"
	}
	if !maps.Equal(mounted, want) {
		return []string{fmt.Sprintf("%s mounts the secrets %v, want %v", c.name, mounted, want)}
	}
	return nil
}

// unsafeArguments are mistakes for files that list the arguments of brokers and gateways.
var unsafeArguments = []mistake{
	{"no certificates", "- --certs=", "# ", "want --certs="},
	{"no HTTPS", "- --tls-", "# ", "want --tls-cert="},
	{"no signatures", "--auth=sigv4", "--auth=none", "want --auth=sigv4"},
	{"no audit log", "- --audit-log=", "# ", "want --audit-log="},
	{"insecure", "--bootstrap-expect=3", "--insecure=true", "--insecure weakens"},
	{"optional TLS", "--bootstrap-expect=3", "--tls-mode=prefer", "--tls-mode weakens"},
	{"profiles", "--bootstrap-expect=3", "--pprof=true", "--pprof weakens"},
}

// filesIn returns the content of the files below dir, by path. No file's mode may have a bit of
// forbidden.
func filesIn(t *testing.T, dir string, forbidden fs.FileMode) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if path.Base(name) == "node_modules" { // installed, and not shipped
			return fs.SkipDir
		}
		if err != nil || d.IsDir() {
			return err
		}
		if info, err := d.Info(); err == nil && info.Mode()&forbidden != 0 {
			t.Errorf("%s has mode %s", name, info.Mode())
		}
		text, err := os.ReadFile(path.Join(dir, name))
		files[name] = string(text)
		return err
	})
	must(t, err)
	return files
}

func TestSetupCreatesPrivateSecretsAndKeepsThem(t *testing.T) {
	setup := func(dir string) map[string]string {
		return filesIn(t, proctest.Setup(t, program, dir, "localhost", "127.0.0.1"), 0o077)
	}
	dir := t.TempDir()
	first, second, other := setup(dir), setup(dir), setup(t.TempDir())
	for _, name := range []string{"authority.json", "admin.env", "keys/keys.yaml", "broker/gossip.key", "gateway/tls.key", "operator/tls.key"} {
		if first[name] == other[name] {
			t.Errorf("%s is missing, or the same in two installations", name)
		}
	}
	for name := range first {
		if changed := first[name] != second[name]; changed != (path.Base(name) == "tls.crt") {
			t.Errorf("%s: changed is %t, but a second run must change exactly the certificates", name, changed)
		}
	}
}

func TestNoShippedSecret(t *testing.T) {
	for name, text := range filesIn(t, root+"/deploy", 0) {
		for _, sign := range []string{"PRIVATE KEY", "kind: Secret", "secret-key"} {
			if strings.Contains(text, sign) && name != "setup.sh" {
				t.Errorf("deploy/%s contains %q", name, sign)
			}
		}
	}
}

func checkCertManager(text string) (problems []string) {
	var secrets []string
	for _, d := range documents(text) {
		var o struct {
			Kind string
			Spec struct {
				SecretName string                      `yaml:"secretName"`
				IsCA       bool                        `yaml:"isCA"`
				IssuerRef  struct{ Name, Kind string } `yaml:"issuerRef"`
				PrivateKey map[string]string           `yaml:"privateKey"`
				Subject    map[string][]string
				Usages     []string
			}
		}
		if err := yaml.Unmarshal([]byte(d), &o); err != nil {
			return []string{err.Error()}
		}
		switch s := o.Spec; {
		case o.Kind != "Certificate":
		case s.IsCA:
			if s.PrivateKey["rotationPolicy"] != "Never" {
				problems = append(problems, "a renewal would replace the authority's key")
			}
		case s.IssuerRef.Name != "shardstream" || s.IssuerRef.Kind != "":
			problems = append(problems, s.SecretName+" has another issuer")
		case !slices.Equal(s.Subject["organizationalUnits"], []string{s.SecretName}):
			problems = append(problems, s.SecretName+" has another role")
		case !slices.Contains(s.Usages, "client auth") || slices.Contains(s.Usages, "server auth") != (s.SecretName == "shardstream-gateway"):
			problems = append(problems, s.SecretName+" has the wrong usages")
		default:
			secrets = append(secrets, s.SecretName)
		}
	}
	if !slices.Equal(secrets, []string{"shardstream-broker", "shardstream-gateway", "shardstream-operator"}) {
		problems = append(problems, fmt.Sprintf("valid Secrets are %v, want a Secret for each role", secrets))
	}
	return problems
}

func TestCertManager(t *testing.T) {
	breakIt(t, read(t, "deploy/cert-manager/certificates.yaml"), checkCertManager, []mistake{
		{"a new authority at each renewal", ", rotationPolicy: Never", "", "replace the authority's key"},
		{"a shared issuer", "{name: shardstream}", "{name: shardstream, kind: ClusterIssuer}", "another issuer"},
		{"a gateway that may replicate", "[shardstream-gateway]", "[shardstream-broker]", "another role"},
		{"no HTTPS", ", server auth", "", "wrong usages"},
		{"a Secret that no pod mounts", "shardstream-operator", "shardstream-admin", "for each role"},
	})
}
