//go:build linux

package kubernetes

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// signInPods follows "Pods without keys" in docs/deploy/kubernetes.md, with the role and the pod of that section.
// It also gives the brokers an annotated account.
func (in *installation) signInPods(t *testing.T) {
	role, manifest := examples(t)
	k := in.connect(t, "h2")
	proctest.CreateStream(t, k, "clicks", 1)
	in.replaced(t, "broker,gateway", func() {
		upgrade(t, "--wait --set auth.kubernetesAudience=shardstream,broker.serviceAccountAnnotations.role=archive")
	})
	if got := run(t, "kubectl get pod shardstream-broker-0 -o jsonpath={.spec.serviceAccountName}"); got != "shardstream-broker" {
		t.Errorf("a broker has the account %s", got)
	}
	keys := string(secret(t, "shardstream-keys")["keys.yaml"])
	setKeys(t, keys+role)
	for _, p := range pods(t, "gateway") {
		await(t, func() error {
			if log := run(t, "kubectl logs", p.Metadata.Name); !strings.Contains(log, "a changed file is now in use\",\"files\":[\"/etc/shardstream/keys/") {
				return fmt.Errorf("%s has not read the role:\n%s", p.Metadata.Name, log)
			}
			return nil
		})
	}

	for namespace, want := range map[string]string{"shop": "Succeeded", "other": "Failed"} {
		if phase := runWriter(t, namespace, manifest); phase != want {
			t.Errorf("the pod in %s has %s, want %s", namespace, phase, want)
		}
	}
	if reads := history.MustReadAll(t, k, "clicks"); len(reads) != 1 || reads[0].Value != "writer-shop" {
		t.Errorf("want only the record of the pod in shop: %+v", reads)
	}
	// The other pod must have failed because of its namespace.
	await(t, func() error {
		log := run(t, "kubectl logs --tail=-1 -l app.kubernetes.io/component=gateway")
		for line := range strings.Lines(log) {
			if containsAll(line, "sts:AssumeRoleWithWebIdentity", "system:serviceaccount:other:default", "AccessDenied") {
				t.Log(line)
				return nil
			}
		}
		return fmt.Errorf("no audit line has the refusal:\n%s", log)
	})

	// The rollback deletes both accounts, so the next pods must not name them.
	setKeys(t, keys)
	in.replaced(t, "broker,gateway", func() { run(t, "helm rollback shardstream --wait") })
	if out := run(t, "kubectl get pods -o json -l app.kubernetes.io/component=gateway"); strings.Contains(out, "serviceAccountToken") {
		t.Errorf("the gateways still have a token:\n%s", out)
	}
}

// examples returns the two YAML blocks of "Pods without keys".
func examples(t *testing.T) (role, manifest string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/deploy/kubernetes.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "### Pods without keys\n")
	section, _, _ = strings.Cut(section, "\n### ")
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) != 2 {
		t.Fatalf("want a role and a pod in:\n%s", section)
	}
	return blocks[0][1], blocks[1][1]
}

func setKeys(t *testing.T, file string) {
	t.Helper()
	patch, err := json.Marshal(map[string]any{"stringData": map[string]string{"keys.yaml": file}})
	must(t, err)
	run(t, "kubectl patch secret shardstream-keys --patch", string(patch))
}

// runWriter runs the pod in a new namespace, which has no Secret, and returns the pod's last phase.
func runWriter(t *testing.T, namespace, manifest string) (phase string) {
	t.Helper()
	name, kubectl, file := "writer-"+namespace, "kubectl --namespace "+namespace, filepath.Join(t.TempDir(), "pod.yaml")
	must(t, os.WriteFile(file, []byte(strings.NewReplacer(
		"{name: writer, namespace: shop}", "{name: "+name+"}",
		"REGISTRY/shardstream:VERSION", "shardstream:"+version(t, "../../.."),
		"      env:\n", "      env:\n        - {name: AWS_EC2_METADATA_DISABLED, value: 'true'}\n",
	).Replace(manifest)), 0o600))
	run(t, "kubectl create namespace", namespace)
	run(t, kubectl+" create configmap shardstream-ca --from-literal", "ca.crt="+string(secret(t, "shardstream-gateway")["ca.crt"]))
	run(t, kubectl+" wait --for=create serviceaccount/default")
	run(t, kubectl+" create -f", file)
	await(t, func() error {
		if phase = run(t, kubectl+" get pod -o jsonpath={.status.phase}", name); phase != "Succeeded" && phase != "Failed" {
			return fmt.Errorf("%s is %s", name, phase)
		}
		return nil
	})
	t.Logf("%s: %s: %s", name, phase, run(t, kubectl+" logs", name))
	if secrets := run(t, kubectl+" get secrets -o name"); secrets != "" {
		t.Errorf("%s has Secrets: %s", namespace, secrets)
	}
	run(t, kubectl+" delete pod", name)
	return phase
}

func containsAll(text string, parts ...string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}
