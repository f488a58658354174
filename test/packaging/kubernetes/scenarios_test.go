//go:build linux

package kubernetes

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"shardstream/test/faults/chaos/powerfs"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// small lets five brokers share three nodes with two cores.
const small = "--set broker.cpu=50m,gateway.cpu=50m,broker.separateNodes=preferred"

const operator = "kubectl exec deploy/shardstream-operator -- /shardstream "

// installation is the chart in a running Kubernetes. Each scenario leaves it healthy, with three brokers.
type installation struct {
	clients
	nodes nodes
	table *tabwriter.Writer

	faultyDisk *powerfs.Mount // set by useFaultyDisk
}

func TestScenarios(t *testing.T) {
	needsKubernetes(t)
	in := &installation{table: tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)}
	defer in.table.Flush()
	fmt.Fprintln(in.table, "\nSCENARIO\tTIME\tPUTS\tCLIENT ERRORS\tRETRIES\tSLOWEST PUT\tLOST OR MISPLACED\tRESULT")
	in.timed(t, "start Kubernetes", func() { in.nodes = startKubernetes(t) })
	t.Log(run(t, "kubectl version"))
	in.install(t, chart)

	for _, s := range []scenario{
		{name: "helm test", play: in.helmTest},
		{name: "rolling update", play: func(t *testing.T) { in.update(t, "StatefulSet", "broker") }},
		{name: "two updates in a row", play: in.twoUpdates},
		{name: "broken update", play: in.breakUpdate},
		{name: "gateway rollout", play: func(t *testing.T) { in.update(t, "Deployment", "gateway") }},
		{name: "pods without keys", play: in.signInPods},
		{name: "loss of all broker pods", play: in.loseAllPods, outage: true},
		{name: "pod loss", play: in.losePod},
		{name: "node drain", play: in.drainNode},
		{name: "node loss with a broker", play: func(t *testing.T) { in.loseNode(t, false) }},
		{name: "node loss with a gateway too", play: func(t *testing.T) { in.loseNode(t, true) }, retries: true},
		{name: "scale up", play: in.scaleUp},
		{name: "scale down", play: in.scaleDown},
		{name: "scale up and roll back", play: in.scaleBack},
		{name: "scale with kubectl", play: in.scaleWithKubectl},
		{name: "rollout with a slow broker", before: in.useFaultyDisk, play: in.updateWithSlowBroker},
		{name: "lost volume", play: in.loseVolume},
		{name: "two lost volumes", play: in.loseTwoVolumes, outage: true},
		{name: "backup, lose all volumes, restore", play: in.restore},
		{name: "certificate renewal", play: in.renew},
		{name: "key rotation", play: in.rotate},
		{name: "plain manifests to chart", before: in.usePlainManifests, play: in.adopt},
		{name: "held update and rollback", before: in.usePreviousRelease, play: in.holdUpdate},
		{name: "docs on mirrors and channels", play: in.mirror},
		{name: "docs on practising a restore", play: in.practiseRestore},
		{name: "docs on three zones", play: in.useThreeZones},
		{name: "docs on the packaged chart", before: in.installPackage, play: in.inspect},
		{name: "docs on your own Secrets", before: in.installWithOwnSecrets, play: in.helmTest},
		{name: "docs on moving to TLS", before: in.startWithoutTLS, play: in.moveToTLS},
		{name: "docs on deleting a node", play: in.deleteNode, outage: true},
	} {
		finished := false
		if !t.Run(s.name, func(t *testing.T) { in.play(t, s); finished = true }) && !finished {
			pods, _ := try("kubectl", "get", "pods,pvc", "-o", "wide")
			t.Fatalf("the next scenarios need a healthy cluster, so they do not run:\n%s", pods)
		}
	}
}

// install installs a chart on new volumes, and creates the clients' stream.
func (in *installation) install(t *testing.T, chart string) {
	in.timed(t, "install", func() {
		run(t, "helm install shardstream "+chart+" --wait "+small)
		in.awaitHealthy(t, 3)
	})
	in.createStream(t)
}

// createStream prepares the clients for a new, empty cluster.
func (in *installation) createStream(t *testing.T) {
	in.history = history.New()
	in.readSecrets(t)
	proctest.CreateStream(t, in.connect(t, "h2"), stream, 12)
}

type scenario struct {
	name   string
	before func(*testing.T) // runs without load; may be nil
	play   func(*testing.T)
	// retries turns on the SDK's retries. A gateway that dies can't finish its requests.
	retries bool
	// outage allows client errors, because the cluster takes no puts for a part of the scenario.
	outage bool
}

func (in *installation) timed(t *testing.T, name string, f func()) {
	started := time.Now()
	f()
	fmt.Fprintf(in.table, "%s\t%s\t-\t-\t-\t-\t-\tok\n", name, time.Since(started).Round(time.Second))
}

// play runs a scenario under load. Then it reads the whole stream, and compares the records with the
// puts of all scenarios so far.
func (in *installation) play(t *testing.T, s scenario) {
	row := "-\t-\t-\t-\t-\t-"
	defer func() {
		result := "ok"
		if t.Failed() {
			result = "FAILED"
		} else if t.Skipped() {
			result = "skipped"
		}
		fmt.Fprintf(in.table, "%s\t%s\t%s\n", s.name, row, result)
	}()
	if s.before != nil {
		s.before(t)
	}
	l := in.startLoad(t, s.retries)
	in.history.AwaitMore(t, 100)
	started := time.Now()
	s.play(t)
	took := time.Since(started)
	in.history.AwaitMore(t, 100)
	l.stop()
	for i, err := range l.errs {
		if !s.outage {
			t.Fail()
		}
		if i < 10 {
			t.Log(err)
		}
	}
	errs, retries := strconv.Itoa(len(l.errs)), "off"
	if s.outage {
		errs += " (outage)"
	}
	if s.retries {
		retries = fmt.Sprintf("%d (up to %d per put)", l.retries, l.mostRetries)
		if l.retries == 0 {
			t.Error("no put was retried, so the scenario has not hit a client")
		}
	}
	// The history counts a put with all its retries as one attempt, so a second copy is a violation.
	violations := in.history.Check(history.MustReadAll(t, in.connect(t, "h2"), stream))
	history.Report(t, stream, violations)
	row = fmt.Sprintf("%s\t%d\t%s\t%s\t%s\t%d", took.Round(time.Second), l.puts, errs, retries, l.slowest.Round(time.Millisecond), len(violations))
	t.Log(row)
}

// awaitHealthy waits until the cluster is healthy, and has this number of brokers and two gateways,
// all ready. It returns the number of each broker's replicas.
func (in *installation) awaitHealthy(t *testing.T, brokers int) (replicas []int) {
	t.Helper()
	await(t, func() error {
		all := pods(t, "broker,gateway")
		if len(all) != brokers+2 || slices.ContainsFunc(all, func(p pod) bool { return !p.ready() }) {
			return fmt.Errorf("want %d ready pods: %+v", brokers+2, all)
		}
		out, err := try(strings.Fields(operator + "cluster status --json")...)
		if err != nil {
			return err
		}
		var status struct {
			Nodes []struct{ Replicas int }
		}
		must(t, json.Unmarshal([]byte(out), &status))
		replicas = nil
		for _, n := range status.Nodes {
			replicas = append(replicas, n.Replicas)
		}
		if len(replicas) != brokers {
			return fmt.Errorf("want %d brokers: %s", brokers, out)
		}
		return nil
	})
	return replicas
}

func upgrade(t *testing.T, flags string) {
	t.Helper()
	run(t, "helm upgrade shardstream "+chart+" --reuse-values "+flags)
}

func (in *installation) helmTest(t *testing.T) {
	if out := run(t, "helm test shardstream --logs"); !strings.Contains(out, ": healthy") || !strings.Contains(out, "none lost") {
		t.Errorf("helm test did not check the cluster and the records:\n%s", out)
	}
	zones := map[string]bool{}
	for _, p := range pods(t, "broker") {
		zones[p.Spec.NodeName] = true
	}
	if len(zones) != 3 {
		t.Errorf("the brokers are not spread over three zones: %v", zones)
	}
}

// replaced calls change, and checks that change has replaced all containers of the component.
func (in *installation) replaced(t *testing.T, component string, change func()) {
	t.Helper()
	before := containers(t, component)
	change()
	in.awaitHealthy(t, 3)
	for _, id := range containers(t, component) {
		if slices.Contains(before, id) {
			t.Errorf("%s still runs", id)
		}
	}
}

func (in *installation) update(t *testing.T, kind, component string) {
	object := kind + "/shardstream-" + component
	in.replaced(t, component, func() {
		upgrade(t, fmt.Sprintf("--set-string patches.%s.spec.template.metadata.annotations.update=%d", object, in.lastID.Add(1)))
		run(t, "kubectl rollout status", object)
	})
}

// twoUpdates starts an update as soon as the previous one has finished. With minReadySeconds,
// Kubernetes would stop all brokers at once.
func (in *installation) twoUpdates(t *testing.T) {
	restart := func() {
		run(t, "kubectl rollout restart statefulset/shardstream-broker")
		run(t, "kubectl rollout status statefulset/shardstream-broker")
	}
	restart()
	in.replaced(t, "broker", restart)
}

// breakUpdate installs a setting with which no broker starts. The update must stop at the first broker.
func (in *installation) breakUpdate(t *testing.T) {
	others := containers(t, "broker")[:2]
	upgrade(t, "--set broker.extraArgs={--no-such-flag}")
	await(t, func() error {
		_, err := try("kubectl", "wait", "pod/shardstream-broker-2", "--for=jsonpath={.status.containerStatuses[0].lastState.terminated.exitCode}=2")
		return err
	})
	in.history.AwaitMore(t, 1000)
	run(t, "helm rollback shardstream")
	run(t, "kubectl delete pod shardstream-broker-2 --ignore-not-found")
	in.awaitHealthy(t, 3)
	if !slices.Equal(others, containers(t, "broker")[:2]) {
		t.Error("the update has stopped more than one broker")
	}
}

func (in *installation) losePod(t *testing.T) {
	killBroker(t, "shardstream-broker-0")
	run(t, "kubectl delete pod shardstream-broker-0 --force")
	in.awaitHealthy(t, 3)
}

// loseAllPods kills all brokers at once. Their new pods have the same disks and other addresses, so the brokers and the running
// gateways must find each other by the Service's name.
func (in *installation) loseAllPods(t *testing.T) {
	brokers, gateways := pods(t, "broker"), containers(t, "gateway")
	for _, p := range brokers {
		killBroker(t, p.Metadata.Name)
	}
	run(t, "kubectl delete pod -l app.kubernetes.io/component=broker --grace-period=1")
	in.awaitHealthy(t, 3)
	for i, p := range pods(t, "broker") {
		if p.Status.PodIP == brokers[i].Status.PodIP {
			t.Errorf("%s has kept its address", p.Metadata.Name)
		}
	}
	if !slices.Equal(gateways, containers(t, "gateway")) {
		t.Error("a gateway has restarted")
	}
}

// drainNode takes one broker down for maintenance. Neither an eviction nor a deletion may then stop a second one.
func (in *installation) drainNode(t *testing.T) {
	brokers := pods(t, "broker")
	run(t, "kubectl drain --force --delete-emptydir-data", brokers[0].Spec.NodeName) // the broker's disk keeps it on that node
	_, err := try("kubectl", "drain", "--dry-run=server", "--timeout=2s", "--pod-selector=app.kubernetes.io/component=broker", brokers[1].Spec.NodeName)
	if err == nil || !strings.Contains(err.Error(), "disruption budget") {
		t.Errorf("the budget must refuse a second eviction, got %v", err)
	}
	run(t, "kubectl delete pod --wait=false", brokers[1].Metadata.Name)
	in.history.AwaitMore(t, 1000) // these need the second broker, whose preStop hook waits
	if pods(t, "broker")[1].Metadata.UID != brokers[1].Metadata.UID {
		t.Error("the second broker has stopped while the first was down")
	}
	run(t, "kubectl uncordon", brokers[0].Spec.NodeName)
	in.awaitHealthy(t, 3)
}

func (in *installation) loseNode(t *testing.T, withGateway bool) {
	brokers, gateways := pods(t, "broker"), pods(t, "gateway")
	i := slices.IndexFunc(brokers, func(b pod) bool {
		return withGateway == slices.ContainsFunc(gateways, func(g pod) bool { return g.Spec == b.Spec })
	})
	if i < 0 || gateways[0].Spec == gateways[1].Spec {
		t.Fatalf("the pods are not spread over the nodes: %+v %+v", brokers, gateways)
	}
	node := brokers[i].Spec.NodeName
	in.nodes.kill(t, node)
	run(t, "kubectl wait --timeout=5m --for=condition=Ready=Unknown node", node)
	in.history.AwaitMore(t, 500)
	in.nodes.start(t, node)
	in.nodes.awaitReady(t)
	in.awaitHealthy(t, 3)
}

func (in *installation) grow(t *testing.T, brokers int) {
	t.Helper()
	upgrade(t, fmt.Sprint("--set broker.replicas=", brokers))
	in.awaitHealthy(t, brokers)
	run(t, operator+"cluster rebalance --wait")
	if replicas := in.awaitHealthy(t, brokers); slices.Contains(replicas, 0) {
		t.Errorf("a broker has no replicas after the rebalance: %v", replicas)
	}
}

// awaitShrunk checks that only three brokers and their claims are left. The cluster would not be
// healthy if a broker had stopped without being removed.
func (in *installation) awaitShrunk(t *testing.T) {
	t.Helper()
	in.awaitHealthy(t, 3)
	await(t, func() error {
		if claims := strings.Fields(run(t, "kubectl get pvc -o name")); len(claims) != 3 {
			return fmt.Errorf("want 3 claims: %v", claims)
		}
		return nil
	})
}

func (in *installation) scaleUp(t *testing.T) { in.grow(t, 5) }

func (in *installation) scaleDown(t *testing.T) {
	if len(pods(t, "broker")) == 3 { // RUN has left out "scale up"
		in.scaleUp(t)
	}
	upgrade(t, "--set broker.replicas=3")
	in.awaitShrunk(t)
}

// scaleBack adds a broker with the name of a removed one, and shrinks by a rollback.
func (in *installation) scaleBack(t *testing.T) {
	in.grow(t, 4)
	run(t, "helm rollback shardstream")
	in.awaitShrunk(t)
}

// scaleWithKubectl checks that Helm changes nothing while its values contradict `kubectl scale`, and that the values
// apply again once they have matched.
func (in *installation) scaleWithKubectl(t *testing.T) {
	refused := func(want string) {
		t.Helper()
		if _, err := try("helm", "upgrade", "shardstream", chart, "--reuse-values"); !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	run(t, "kubectl scale statefulset shardstream-broker --replicas=4")
	in.awaitHealthy(t, 4)
	refused("first upgrade with broker.replicas=4")
	upgrade(t, "--set broker.replicas=4")
	upgrade(t, "--set broker.replicas=3")
	in.awaitShrunk(t)

	run(t, "kubectl scale deployment shardstream-gateway --replicas=3")
	refused("gateway.replicas=null")
	upgrade(t, "--set gateway.replicas=3")
	upgrade(t, "--set gateway.replicas=2")
}

// loseVolume follows "A lost volume" in docs/deploy/kubernetes.md.
func (in *installation) loseVolume(t *testing.T) {
	const volume = "kubectl get pvc data-shardstream-broker-1 -o jsonpath={.spec.volumeName}"
	lost := run(t, volume)
	killBroker(t, "shardstream-broker-1")
	run(t, "kubectl delete pvc data-shardstream-broker-1 --wait=false")
	run(t, "kubectl delete pod shardstream-broker-1")
	if replicas := in.awaitHealthy(t, 3); replicas[1] != replicas[0] || run(t, volume) == lost {
		t.Errorf("the broker must have all replicas on a new volume: %v on %s", replicas, run(t, volume))
	}
}

// reissued calls issue, and waits until each broker and gateway uses a new certificate without a restart.
func (in *installation) reissued(t *testing.T, issue func()) {
	t.Helper()
	expiry := func(role string) int64 {
		s := secret(t, "shardstream-"+role)
		pair, err := tls.X509KeyPair(s["tls.crt"], s["tls.key"])
		must(t, err)
		return pair.Leaf.NotAfter.Unix()
	}
	running, before := containers(t, "broker,gateway"), expiry("broker")
	issue()
	for role, port := range map[string]string{"broker": "7073", "gateway": "7083"} {
		want := expiry(role)
		if want <= before {
			t.Fatalf("the certificate of the %ss was not renewed", role)
		}
		for _, p := range pods(t, role) {
			await(t, func() error { return reportsExpiry("http://"+p.Status.PodIP+":"+port+"/metrics", want) })
		}
	}
	if !slices.Equal(running, containers(t, "broker,gateway")) {
		t.Error("a container has restarted")
	}
	in.awaitHealthy(t, 3)
}

func reportsExpiry(url string, want int64) error {
	resp, err := (&http.Client{Timeout: 30 * time.Second}).Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), " ")
		if got, _ := strconv.ParseFloat(value, 64); strings.HasPrefix(name, "shardstream_certificate_expiry") && int64(got) == want {
			return nil
		}
	}
	return fmt.Errorf("%s reports no certificate that expires at %d", url, want)
}

func (in *installation) renew(t *testing.T) {
	in.reissued(t, func() {
		run(t, "kubectl create job renew-now --from cronjob/shardstream-renew")
		run(t, "kubectl wait --timeout=5m --for=condition=Complete job/renew-now")
	})
}

func (in *installation) rotate(t *testing.T) {
	old := string(secret(t, "shardstream-gateway")["ca.crt"])
	for _, step := range []string{"add", "use", "retire"} {
		in.reissued(t, func() { upgrade(t, "--set tls.job.rotate="+step) })
		in.readSecrets(t)
	}
	if strings.Contains(string(secret(t, "shardstream-broker")["ca.crt"]), old) {
		t.Error("the brokers still trust the old authority")
	}
}

// uninstall removes the chart, and leaves the disks and Secrets.
func (in *installation) uninstall(t *testing.T) {
	in.timed(t, "uninstall", func() {
		// See "Stopping everything" in docs/deploy/kubernetes.md.
		run(t, "kubectl delete statefulset shardstream-broker --cascade=orphan")
		run(t, "kubectl delete pod -l app.kubernetes.io/component=broker --grace-period=15")
		run(t, "helm uninstall shardstream")
		run(t, "kubectl wait --timeout=5m --for=delete pod -l", "app.kubernetes.io/component in (broker,gateway,operator)")
	})
}

// usePlainManifests uninstalls the chart, and starts deploy/kubernetes on the same disks and Secrets.
func (in *installation) usePlainManifests(t *testing.T) {
	in.uninstall(t)
	overlay := t.TempDir()
	must(t, os.CopyFS(filepath.Join(overlay, "base"), os.DirFS("../../../deploy/kubernetes")))
	must(t, os.WriteFile(filepath.Join(overlay, "kustomization.yaml"), []byte(`
resources: [base]
patches:
  - target: {kind: StatefulSet|Deployment}
    patch: '[{"op": "replace", "path": "/spec/template/spec/containers/0/resources/requests/cpu", "value": "10m"}]'
`), 0o600))
	in.timed(t, "start plain manifests", func() {
		run(t, "kubectl apply -k", overlay)
		in.awaitHealthy(t, 3)
	})
}

// adopt follows "Install without Helm" in docs/deploy/kubernetes.md.
func (in *installation) adopt(t *testing.T) {
	in.replaced(t, "broker,gateway", func() {
		run(t, "helm install shardstream "+chart+" --take-ownership --force-conflicts --wait --set tls.issuer=existing,broker.cpu=50m,gateway.cpu=50m")
	})
}
