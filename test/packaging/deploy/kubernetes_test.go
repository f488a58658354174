package deploy

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

// object holds the manifest fields that the checks use. The schema validates the other fields.
type object struct {
	APIVersion, Kind string
	Metadata         struct {
		Name, Namespace string
		Labels          map[string]string
	}
	Spec struct {
		// For a Service.
		ClusterIP                string
		PublishNotReadyAddresses bool
		Ports                    []struct {
			Name, TargetPort, Protocol, AppProtocol string
			Port                                    int
		}
		Selector json.RawMessage // for a Service, the labels themselves
		// For a StatefulSet or Deployment.
		ServiceName, PodManagementPolicy string
		Replicas, MinReadySeconds        int
		Template                         struct {
			Metadata struct{ Labels, Annotations map[string]string }
			Spec     podSpec
		}
		VolumeClaimTemplates []struct{ Metadata struct{ Name string } }
		// For a PodDisruptionBudget.
		MaxUnavailable int
		// For a NetworkPolicy.
		PodSelector struct{ MatchLabels map[string]string }
		Ingress     []struct {
			From []struct {
				PodSelector struct{ MatchLabels map[string]string }
			}
			Ports []struct{ Port, Protocol string }
		}
	}
}

type podSpec struct {
	TerminationGracePeriodSeconds int
	EnableServiceLinks            *bool
	Containers                    []container
	SecurityContext               struct{ FSGroup int }
	Volumes                       []struct {
		Name   string
		Secret struct {
			SecretName  string
			DefaultMode int
		}
		Projected struct {
			Sources     []struct{ Secret struct{ Name string } }
			DefaultMode int
		}
	}
}

type container struct {
	Name, Image string
	Args        []string
	Env         []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name, Protocol string
		ContainerPort  int
	}
	Lifecycle struct {
		PreStop struct {
			Sleep   struct{ Seconds int }
			HTTPGet struct{ Path, Port string }
		}
	}
	LivenessProbe, ReadinessProbe *struct {
		HTTPGet                         struct{ Path, Port string }
		PeriodSeconds, FailureThreshold int
		TerminationGracePeriodSeconds   int
	}
	Resources    struct{ Limits map[string]string }
	VolumeMounts []mount
}

type mount struct{ Name, MountPath, SubPath string }

func (o object) String() string { return o.Kind + " " + o.Metadata.Name }

// selector returns the labels that a Service, StatefulSet, Deployment or budget selects.
func (o object) selector() map[string]string {
	var nested struct{ MatchLabels map[string]string }
	if o.Kind != "Service" {
		_ = json.Unmarshal(o.Spec.Selector, &nested) // the schema has already checked the selector
		return nested.MatchLabels
	}
	var labels map[string]string
	_ = json.Unmarshal(o.Spec.Selector, &labels)
	return labels
}

// schemas maps "API-VERSION/KIND" to the schema of such manifests.
type schemas map[string]*jsonschema.Schema

func kubernetesSchemas(t *testing.T) schemas {
	t.Helper()
	const path = "schemas/kubernetes-1.30.json"
	text, err := os.ReadFile(path)
	must(t, err)
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	must(t, err)
	compiler := jsonschema.NewCompiler()
	must(t, compiler.AddResource(path, doc))
	s := schemas{}
	for kind := range doc.(map[string]any)["kinds"].(map[string]any) {
		pointer := path + "#/kinds/" + strings.ReplaceAll(kind, "/", "~1")
		if s[kind], err = compiler.Compile(pointer); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// parse returns the object of a document, and the violations of its schema.
func (s schemas) parse(document string) (o object, problems []string) {
	var value any
	if err := yaml.Unmarshal([]byte(document), &value); err != nil {
		return o, []string{err.Error()}
	}
	text, err := json.Marshal(value)
	if err != nil {
		return o, []string{err.Error()}
	}
	var head struct{ APIVersion, Kind string }
	if err := json.Unmarshal(text, &head); err != nil {
		return o, []string{err.Error()}
	}
	schema := s[head.APIVersion+"/"+head.Kind]
	if schema == nil {
		return o, []string{fmt.Sprintf("no schema of %s/%s", head.APIVersion, head.Kind)}
	}
	instance, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return o, []string{err.Error()}
	}
	if err := schema.Validate(instance); err != nil {
		return o, []string{fmt.Sprintf("%s: %v", head.Kind, err)}
	}
	if err := json.Unmarshal(text, &o); err != nil {
		return o, []string{fmt.Sprintf("%s: %v", head.Kind, err)}
	}
	return o, nil
}

// checkManifests checks the manifests and the references between them.
func checkManifests(t *testing.T, s schemas, text string) (problems []string) {
	t.Helper()
	var all []object
	for _, d := range documents(text) {
		o, found := s.parse(d)
		if len(found) > 0 {
			return found
		}
		if o.Metadata.Namespace != "" {
			problems = append(problems, o.String()+" names a namespace")
		}
		all = append(all, o)
	}
	workloads := 0
	for _, o := range all {
		if o.Kind == "StatefulSet" || o.Kind == "Deployment" {
			workloads++
			problems = append(problems, checkWorkload(t, o, all)...)
		}
	}
	if workloads != 3 {
		problems = append(problems, fmt.Sprintf("%d workloads, not a StatefulSet and two Deployments", workloads))
	}
	return problems
}

func checkWorkload(t *testing.T, w object, all []object) (problems []string) {
	t.Helper()
	bad := func(format string, args ...any) {
		problems = append(problems, w.String()+": "+fmt.Sprintf(format, args...))
	}
	labels, pod := w.Spec.Template.Metadata.Labels, w.Spec.Template.Spec
	if !maps.Equal(w.selector(), labels) {
		bad("selects %v, its pods have %v", w.selector(), labels)
	}
	if pod.EnableServiceLinks == nil || *pod.EnableServiceLinks {
		bad("variables of Services would be taken for settings")
	}
	if len(pod.Containers) != 1 {
		bad("%d containers", len(pod.Containers))
		return problems
	}
	c := pod.Containers[0]
	cmd, err := commandOf(c.Args)
	if err != nil {
		bad("%v", err)
	}
	problems = append(problems, cmd.unknownFlags(t)...)
	for _, e := range c.Env {
		if f := settingFlag(e.Name); f != "" {
			cmd.setDefault(f, e.Value)
			if _, ok := flagsOf(t, cmd.name)[f]; !ok {
				bad("%s sets no flag of 'shardstream %s'", e.Name, cmd.name)
			}
		}
		if e.Name == "GOMEMLIMIT" {
			problems = append(problems, checkMemory(w.String(), e.Value, c.Resources.Limits["memory"])...)
		}
	}
	problems = slices.Concat(problems, cmd.unprotected(), checkSecrets(w, cmd))
	if !reachesBrokers(all, labels) {
		bad("the network policy blocks its calls to the brokers")
	}
	for _, flag := range []string{"broker", "brokers"} {
		if brokers, ok := cmd.flags[flag]; ok && !serviceHas(all, brokers, "grpc") {
			bad("--%s=%s is no Service's port of gRPC", flag, brokers)
		}
	}
	if cmd.name == "cluster status" {
		return problems // the operators' pod serves nothing
	}

	preStop := time.Duration(c.Lifecycle.PreStop.Sleep.Seconds) * time.Second
	if cmd.name == "broker" {
		hook := c.Lifecycle.PreStop.HTTPGet
		var wait, catchUp int
		_, _ = fmt.Sscanf(hook.Path, "/v1/restart-check?wait=%ds&catch-up=%ds", &wait, &catchUp) // a missing limit stays 0
		if wait == 0 || hook.Port != "admin" {
			bad("stops without the restart check of the admin port")
		}
		if catchUp < 3600 {
			bad("waits only %d s for a broker that is catching up", wait+catchUp)
		}
		preStop = time.Duration(wait+catchUp) * time.Second
	}
	delay, _ := time.ParseDuration(flagsOf(t, cmd.name)["shutdown-delay"]) // 0 for a broker
	if least := preStop + delay + cmd.shutdownTimeout(t) + 5*time.Second; time.Duration(pod.TerminationGracePeriodSeconds)*time.Second < least {
		bad("is killed after %d s, preStop, --shutdown-timeout and a margin need %s", pod.TerminationGracePeriodSeconds, least)
	}
	if pod.TerminationGracePeriodSeconds > 2*3600 {
		bad("Karpenter would bypass its disruption budget %d s before a node's deadline", pod.TerminationGracePeriodSeconds)
	}
	problems = append(problems, checkPorts(t, w, c, cmd, all)...)
	problems = append(problems, checkProbes(w, c)...)

	for _, o := range all {
		if o.Kind == "PodDisruptionBudget" && maps.Equal(o.selector(), labels) {
			if o.Spec.MaxUnavailable != 1 {
				bad("its budget lets %d be taken at once", o.Spec.MaxUnavailable)
			}
			labels = nil // marks the budget as found
		}
	}
	if labels != nil {
		bad("has no PodDisruptionBudget")
	}
	if cmd.name == "broker" {
		problems = append(problems, checkBroker(w, c, cmd, all)...)
	}
	return problems
}

// checkSecrets checks that a pod has only its own Secrets, can read them, and gets their changes.
func checkSecrets(w object, cmd command) (problems []string) {
	pod, folders := w.Spec.Template.Spec, map[string]string{}
	for _, v := range pod.Volumes {
		secret := v.Secret.SecretName
		for _, s := range v.Projected.Sources {
			if cmd.name != "broker" || s.Secret.Name != "shardstream-gossip" {
				secret += s.Secret.Name
			}
		}
		if v.Secret.DefaultMode|v.Projected.DefaultMode != 0o440 || pod.SecurityContext.FSGroup == 0 {
			problems = append(problems, fmt.Sprintf("%s: %s needs mode 0440 and an fsGroup", w, secret))
		}
		for _, m := range pod.Containers[0].VolumeMounts {
			if m.Name != v.Name {
				continue
			}
			folders[m.MountPath] = strings.TrimPrefix(secret, "shardstream-")
			if m.SubPath != "" {
				problems = append(problems, fmt.Sprintf("%s: a subPath hides renewals of %s", w, secret))
			}
		}
	}
	return append(problems, cmd.wrongSecrets(folders)...)
}

// reachesBrokers reports whether a rule of the network policy names the pods with these labels.
func reachesBrokers(all []object, labels map[string]string) bool {
	for _, o := range all {
		for _, in := range o.Spec.Ingress {
			for _, from := range in.From {
				if maps.Equal(from.PodSelector.MatchLabels, labels) {
					return true
				}
			}
		}
	}
	return false
}

// checkBroker checks the settings that the brokers need to form a cluster and survive an update.
func checkBroker(w object, c container, cmd command, all []object) (problems []string) {
	bad := func(format string, args ...any) {
		problems = append(problems, w.String()+": "+fmt.Sprintf(format, args...))
	}
	if w.Kind != "StatefulSet" || w.Spec.PodManagementPolicy != "Parallel" {
		bad("its first pod would wait for itself: want a StatefulSet with podManagementPolicy Parallel")
	}
	if w.Spec.MinReadySeconds != 0 {
		bad("an update right after a start would stop all pods at once: leave minReadySeconds out")
	}
	if cmd.flags["bootstrap-expect"] != strconv.Itoa(w.Spec.Replicas) {
		bad("--bootstrap-expect=%s with %d replicas", cmd.flags["bootstrap-expect"], w.Spec.Replicas)
	}
	if !serviceHas(all, cmd.flags["join"], "gossip") {
		bad("--join=%s is no Service's port of gossip", cmd.flags["join"])
	}
	headless := false
	for _, o := range all {
		if o.Kind == "Service" && o.Metadata.Name == w.Spec.ServiceName {
			headless = o.Spec.ClusterIP == "None" && o.Spec.PublishNotReadyAddresses && maps.Equal(o.selector(), w.selector())
		}
	}
	if !headless {
		bad("its Service %s must be headless, select it, and publish what is not ready", w.Spec.ServiceName)
	}
	env := map[string]string{}
	for _, e := range c.Env {
		env["$("+e.Name+")"] = e.ValueFrom.FieldRef.FieldPath
	}
	if got := env[cmd.flags["node-id"]]; got != "metadata.name" {
		bad("--node-id=%s is %q, want the pod's name", cmd.flags["node-id"], got)
	}
	if got := env[cmd.flags["advertise"]]; got != "status.podIP" {
		bad("--advertise=%s is %q, want the pod's address", cmd.flags["advertise"], got)
	}
	mounted := slices.ContainsFunc(c.VolumeMounts, func(m mount) bool {
		return strings.HasPrefix(cmd.flags["data-dir"], m.MountPath+"/") &&
			len(w.Spec.VolumeClaimTemplates) == 1 && w.Spec.VolumeClaimTemplates[0].Metadata.Name == m.Name
	})
	if !mounted {
		bad("--data-dir=%s is not below the claimed volume", cmd.flags["data-dir"])
	}
	return problems
}

// listens maps a command and a port name to the flag that sets the port's address.
var listens = map[string]map[string]string{
	"broker":  {"grpc": "grpc-listen", "raft": "raft-listen", "gossip": "gossip-listen", "gossip-udp": "gossip-listen", "admin": "http-listen"},
	"gateway": {"kinesis": "listen", "admin": "http-listen"},
}

func checkPorts(t *testing.T, w object, c container, cmd command, all []object) (problems []string) {
	t.Helper()
	bad := func(format string, args ...any) {
		problems = append(problems, w.String()+": "+fmt.Sprintf(format, args...))
	}
	ports := map[string]string{} // protocol by name
	for _, p := range c.Ports {
		ports[p.Name] = p.Protocol
		flag, ok := listens[cmd.name][p.Name]
		if !ok {
			bad("port %s is none of 'shardstream %s'", p.Name, cmd.name)
			continue
		}
		if got := cmd.port(t, flag); got != strconv.Itoa(p.ContainerPort) {
			bad("port %s is %d, --%s is %s", p.Name, p.ContainerPort, flag, got)
		}
		if udp := p.Protocol == "UDP"; udp != (p.Name == "gossip-udp") {
			bad("port %s has protocol %q", p.Name, p.Protocol)
		}
	}
	if len(ports) != len(listens[cmd.name]) {
		bad("has ports %v, want those of %v", ports, listens[cmd.name])
	}
	if got := w.Spec.Template.Metadata.Annotations["prometheus.io/port"]; got != cmd.port(t, "http-listen") {
		bad("Prometheus is sent to port %s", got)
	}
	for _, o := range all {
		switch {
		case o.Kind == "Service" && maps.Equal(o.selector(), w.selector()):
			for _, p := range o.Spec.Ports {
				if protocol, ok := ports[p.TargetPort]; !ok || protocol != p.Protocol {
					bad("%s sends to %s %s, which the pod does not have", o, p.Protocol, p.TargetPort)
				}
				if protocol := cmp.Or(p.AppProtocol, p.Name); strings.HasPrefix(protocol, "grpc") || protocol == "http" || protocol == "http2" {
					bad("Istio would expect plaintext at port %s of %s", p.Name, o)
				}
			}
		case o.Kind == "NetworkPolicy" && maps.Equal(o.Spec.PodSelector.MatchLabels, w.selector()):
			open := map[string]string{}
			for _, in := range o.Spec.Ingress {
				for _, p := range in.Ports {
					open[p.Port] = p.Protocol
				}
			}
			if !maps.Equal(open, ports) {
				bad("%s opens %v, the pod has %v", o, open, ports)
			}
		}
	}
	return problems
}

func checkProbes(w object, c container) (problems []string) {
	bad := func(format string, args ...any) {
		problems = append(problems, w.String()+": "+fmt.Sprintf(format, args...))
	}
	switch l := c.LivenessProbe; {
	case l == nil || l.HTTPGet.Path != "/healthz" || l.HTTPGet.Port != "admin":
		bad("its liveness is not /healthz of the admin port")
	case l.PeriodSeconds*l.FailureThreshold < 30:
		bad("it is killed after %d s without an answer", l.PeriodSeconds*l.FailureThreshold)
	case cmp.Or(l.TerminationGracePeriodSeconds, w.Spec.Template.Spec.TerminationGracePeriodSeconds) > 600:
		bad("a hung process keeps running for more than 10 minutes")
	}
	ready := "/readyz"
	if w.Kind == "StatefulSet" {
		ready = "/readyz/in-sync?catch-up=86400s"
	}
	if r := c.ReadinessProbe; r == nil || r.HTTPGet.Path != ready || r.HTTPGet.Port != "admin" {
		bad("its readiness is not %s of the admin port", ready)
	}
	return problems
}

// checkMemory checks that GOMEMLIMIT (soft) is 80% to 90% of the container's limit (hard).
func checkMemory(who, soft, hard string) []string {
	mebibytes := func(s string) float64 {
		for suffix, factor := range map[string]float64{"MiB": 1, "GiB": 1024, "Mi": 1, "Gi": 1024} {
			if number, ok := strings.CutSuffix(s, suffix); ok {
				if n, err := strconv.ParseFloat(number, 64); err == nil {
					return n * factor
				}
			}
		}
		return 0
	}
	if share := mebibytes(soft) / mebibytes(hard); !(share >= 0.8 && share <= 0.9) {
		return []string{fmt.Sprintf("%s: GOMEMLIMIT %s of %s, want some 85 %%", who, soft, hard)}
	}
	return nil
}

// serviceHas reports whether address is SERVICE:NUMBER for a Service port with the given name.
func serviceHas(all []object, address, port string) bool {
	for _, o := range all {
		for _, p := range o.Spec.Ports {
			if o.Kind == "Service" && p.Name == port && address == o.Metadata.Name+":"+strconv.Itoa(p.Port) {
				return true
			}
		}
	}
	return false
}

// manifests returns the content of all files that the kustomization names.
func manifests(t *testing.T) string {
	t.Helper()
	const dir = "deploy/kubernetes"
	var k struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Resources  []string
		Images     []struct {
			Name    string
			NewName string `yaml:"newName"`
			NewTag  string `yaml:"newTag"`
		}
	}
	must(t, strictly(read(t, dir+"/kustomization.yaml"), &k))
	files, err := filepath.Glob(filepath.Join(root, dir, "*.yaml"))
	must(t, err)
	for _, f := range files {
		if name := filepath.Base(f); name != "kustomization.yaml" && !slices.Contains(k.Resources, name) {
			t.Errorf("kustomization.yaml does not list %s", name)
		}
	}
	var texts []string
	for _, r := range k.Resources {
		texts = append(texts, read(t, dir+"/"+r))
	}
	return strings.Join(texts, "---\n")
}

// TestRenderedFilesAreFresh compares the sums that `make generate ONLY=manifests` has written with the chart and
// with the rendered files. It needs no Helm.
func TestRenderedFilesAreFresh(t *testing.T) {
	sums := read(t, "deploy/helm/rendered.sum")
	for _, pattern := range []string{"helm/render.sh", "helm/*/values.yaml", "helm/*/templates/*", "cert-manager/*", "kubernetes/*"} {
		names, _ := fs.Glob(os.DirFS(root+"/deploy"), pattern)
		if len(names) == 0 {
			t.Errorf("deploy/%s matches no file", pattern)
		}
		for _, name := range names {
			line := fmt.Sprintf("%x  %s\n", sha256.Sum256([]byte(read(t, "deploy/"+name))), name)
			if !strings.Contains(sums, line) && name != "kubernetes/kustomization.yaml" {
				t.Errorf("deploy/%s has changed: edit only the chart, and run make generate ONLY=manifests", name)
			}
		}
	}
}

func TestKubernetes(t *testing.T) {
	s := kubernetesSchemas(t)
	breakIt(t, manifests(t), func(text string) []string { return checkManifests(t, s, text) }, append([]mistake{
		{"insecure by a variable", "SHARDSTREAM_ZONE", "SHARDSTREAM_INSECURE", "--insecure weakens"},
		{"the authority on a node", "name: shardstream-gossip", "name: shardstream-authority", "mounts the secrets"},
		{"another role's certificate", "secretName: shardstream-gateway", "secretName: shardstream-broker", "mounts the secrets"},
		{"keys for all users", "0440", "0444", "needs mode 0440"},
		{"unreadable keys", "fsGroup: 65532", "", "an fsGroup"},
		{"a subPath", "readOnly: true}", "subPath: x}", "hides renewals"},
		{"blocked operators", "operator\n      ports:", "other\n      ports:", "blocks its calls"},
		{"a private root of the disk", "/var/lib/shardstream/data", "/var/lib/shardstream", "not below the claimed volume"},
		{"no YAML", "kind: StatefulSet", "kind: [", "did not find"},
		{"an anchor of another document", "matchLabels: *labels\n---", "matchLabels: *lables\n---", "unknown anchor"},
		{"a doubled key", "  replicas: 3", "  replicas: 3\n  replicas: 3", "already defined"},
		{"an unknown key", "podManagementPolicy: Parallel", "podManagmentPolicy: Parallel", "podManagmentPolicy"},
		{"a word for a number", "  replicas: 3", "  replicas: three", "replicas"},
		{"minReadySeconds", "  replicas: 3", "  replicas: 3\n  minReadySeconds: 20", "stop all pods at once"},
		{"ready before its replicas are in sync", "/readyz/in-sync?catch-up=86400s", "/readyz", "readiness"},
		{"an empty field", "  replicas: 3", "  replicas:", "replicas"},
		{"a required field is missing", "  serviceName: shardstream-broker\n", "", "serviceName"},
		{"another API version", "apiVersion: apps/v1", "apiVersion: apps/v1beta1", "no schema"},
		{"a namespace", "metadata:\n  name: shardstream\n", "metadata:\n  name: shardstream\n  namespace: default\n", "namespace"},
		{"a flag that does not exist", "--bootstrap-expect=", "--expect=", "no flag --expect"},
		{"a variable that does not exist", "SHARDSTREAM_ZONE", "SHARDSTREAM_ZONES", "SHARDSTREAM_ZONES sets no flag"},
		{"pods start one by one", "podManagementPolicy: Parallel", "podManagementPolicy: OrderedReady", "would wait for itself"},
		{"more replicas than expected", "replicas: 3", "replicas: 5", "with 5 replicas"},
		{"DNS has only ready pods", "publishNotReadyAddresses: true", "publishNotReadyAddresses: false", "must be headless"},
		{"the wrong port in --join", "--join=shardstream-broker:7072", "--join=shardstream-broker:7070", "no Service's port of gossip"},
		{"the wrong Service in --brokers", "--brokers=shardstream-broker:7070", "--brokers=shardstream:7070", "no Service's port of gRPC"},
		{"a port that differs from the flag", "containerPort: 7071", "containerPort: 7171", "--raft-listen is 7071"},
		{"gossip without UDP", "{name: gossip-udp, containerPort: 7072, protocol: UDP}", "{name: gossip-udp, containerPort: 7072}", "gossip-udp"},
		{"a Service for a port that does not exist", "targetPort: kinesis", "targetPort: http", "does not have"},
		{"a port that the network policy blocks", "        - {port: raft}\n", "", "opens"},
		{"killed during the shutdown", "terminationGracePeriodSeconds: 45", "terminationGracePeriodSeconds: 30", "is killed after 30 s"},
		{"a shutdown longer than the grace period", "--shutdown-timeout=30s", "--shutdown-timeout=60s", "is killed after 45 s"},
		{"killed during the restart check", "wait=300s", "wait=330s", "is killed after 3945 s"},
		{"killed during a catch-up", "catch-up=3600s", "catch-up=3630s", "is killed after 3945 s"},
		{"no wait for a catch-up", "&catch-up=3600s", "", "waits only 300 s"},
		{"the pod's grace period for a hung broker", "terminationGracePeriodSeconds: 345", "", "a hung process"},
		{"a grace period of a day", "terminationGracePeriodSeconds: 3945", "terminationGracePeriodSeconds: 86745", "Karpenter"},
		{"a protocol by the port's name", ", appProtocol: tcp", "", "Istio"},
		{"no restart check", "/v1/restart-check?wait=300s", "/healthz", "without the restart check"},
		{"liveness that depends on the cluster", "path: /healthz", "path: /readyz", "liveness"},
		{"impatient", "failureThreshold: 6", "failureThreshold: 1", "is killed after 10 s"},
		{"no readiness", "readinessProbe:", "startupProbe:", "readiness"},
		{"two pods evicted at the same time", "maxUnavailable: 1\n", "maxUnavailable: 2\n", "lets 2 be taken"},
		{"no disruption budget", "kind: PodDisruptionBudget\nmetadata:\n  name: shardstream-broker", "kind: Service\nmetadata:\n  name: shardstream-broker", "no schema"},
		{"data in the container", "--data-dir=/var/lib/shardstream/data", "--data-dir=/data", "not below the claimed volume"},
		{"advertising a name", "--advertise=$(POD_IP)", "--advertise=$(POD_NAME)", "want the pod's address"},
		{"GOMEMLIMIT above the memory limit", "GOMEMLIMIT\n              value: 3480MiB", "GOMEMLIMIT\n              value: 8GiB", "want some 85 %"},
		{"environment variables of Services", "enableServiceLinks: false", "enableServiceLinks: true", "taken for settings"},
	}, unsafeArguments...))
}
