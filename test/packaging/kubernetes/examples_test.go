//go:build linux

package kubernetes

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The scenarios in this file read their commands from the docs.

// deleteNamespace removes the installation with its claims and Secrets.
func (in *installation) deleteNamespace(t *testing.T) {
	in.uninstall(t)
	run(t, "kubectl delete namespace shardstream")
	run(t, "kubectl config set-context --current --namespace default")
}

// restrictPods gives a new namespace the same Pod Security level as control.sh does.
const restrictPods = "kubectl label namespace shardstream pod-security.kubernetes.io/enforce=restricted"

// installPackage follows "Install" with the values for two cores. It omits skopeo, because the nodes have the image.
func (in *installation) installPackage(t *testing.T) {
	in.deleteNamespace(t)
	w := newWorkstation(t)
	w.shell("helm package deploy/helm/shardstream; mv shardstream-*.tgz shardstream_VERSION_chart.tgz")
	twoCores := example(t, "deploy/kubernetes.md", "broker.separateNodes=preferred")
	out := w.follow("deploy/kubernetes.md", "_chart.tgz", "skopeo", "# skopeo", "REGISTRY", "docker.io/library", "--wait", "--wait --set "+twoCores)
	wantOutput(t, out, ": healthy", "none lost")
	run(t, restrictPods)
	in.createStream(t)
}

// inspect runs the examples that change nothing.
func (in *installation) inspect(t *testing.T) {
	w := newWorkstation(t)
	wantOutput(t, w.follow("operate/upgrades.md", "helm history"), "deployed")
	wantOutput(t, w.follow("reference/credentials-file.md", "kubectl get --raw"), `"keys"`)
	w.follow("operate/monitoring.md", "kubectl exec", "shardstream support-bundle --gateway", "#")
	wantOutput(t, w.shell("tar -tzf bundle.tar.gz"), "shardstream-broker-0", "shardstream-broker-1", "shardstream-broker-2")

	if _, err := exec.LookPath("aws"); err != nil {
		t.Skip("the last example needs the AWS CLI")
	}
	w.serve("127.0.0.1:4567", example(t, "deploy/kubernetes.md", "kubectl port-forward"))
	wantOutput(t, w.follow("deploy/kubernetes.md", "aws kinesis list-streams"), stream)
}

// mirror follows "Configure delivery roles".
func (in *installation) mirror(t *testing.T) {
	const source = "10.90.0.1:4567"
	w := newWorkstation(t)
	w.write("keys.yaml", "keys: [{access-key: AKIDMIRROR, secret-key: secret-of-the-mirror}]")
	w.serve(source, dir+"/shardstream dev --auth sigv4 --credentials keys.yaml --tls --tls-host 10.90.0.1 --listen "+source)
	w.shell("cp shardstream-data/tls/cert.pem site-a.crt")
	w.write("roles.yaml", strings.NewReplacer("site-a.example.org:4567", source, "SECRET", "secret-of-the-mirror").Replace(example(t, "deploy/kubernetes.md", "AKIDMIRROR")))

	w.follow("deploy/kubernetes.md", "channels.secret=shardstream-roles")
	in.awaitHealthy(t, 3)
	w.shell(`export AWS_ACCESS_KEY_ID=AKIDMIRROR AWS_SECRET_ACCESS_KEY=secret-of-the-mirror AWS_CA_BUNDLE=site-a.crt
		echo from-site-a | shardstream put orders --create 1 --endpoint https://` + source)
	wantOutput(t, w.asAdmin("shardstream", `shardstream mirror create copy --source orders --role site-a
		shardstream mirror status copy --wait
		shardstream tail copy --from trim-horizon --until now
		shardstream stream delete copy --yes`), "from-site-a")

	w.write("roles.yaml", `roles: [{arn: "arn:aws:iam::000000000000:role/lake", endpoint: "http://10.90.0.1:9000", access-key: a, secret-key: b, buckets: [lake]}]`)
	w.write("click.json", example(t, "develop/channels.md", `"properties"`))
	w.follow("deploy/kubernetes.md", "kubectl create configmap schemas")
	w.applyValues("--set channels.secret=lake,channels.schemas=schemas")
	in.awaitHealthy(t, 3)
	mounted, err := filepath.Glob("/proc/*/root/etc/shardstream/schemas/default/click.json") // only the processes of this test
	must(t, err)
	if len(mounted) != 2 {
		t.Errorf("want the schema in both gateways: %v", mounted)
	}
}

// practiseRestore follows "Schedule backups" with a bucket, and restores to a point in time in a new namespace.
func (in *installation) practiseRestore(t *testing.T) {
	minio, err := filepath.Abs("../../../.cache/lake/minio/bin/minio")
	must(t, err)
	if _, err := exec.LookPath(minio); err != nil {
		t.Skip("needs MinIO: run make .cache/minio.installed")
	}
	const store, key = "10.90.0.1:9000", "key-of-the-bucket"
	w := newWorkstation(t)
	w.shell("mkdir -p buckets/backups")
	w.serve(store, fmt.Sprintf("env MINIO_UPDATE=off MINIO_BROWSER=off MINIO_ROOT_USER=%s MINIO_ROOT_PASSWORD=%[1]s %s server buckets --address %s", key, minio, store))
	// A scheduled Job must not run at the same time as the example's Job.
	values := strings.Replace(example(t, "operate/backup.md", "backup: {enabled"), "s3: {", "schedule: '@yearly', s3: {endpoint: 'http://"+store+"', ", 1)
	w.write("your-values.yaml", smallValues+values)
	w.asAdmin("shardstream", "echo early | shardstream put drill --create 1")
	until := time.Now().UTC().Format(time.RFC3339Nano)
	w.asAdmin("shardstream", "echo late | shardstream put drill")
	t.Log(w.follow("operate/backup.md", "kubectl create job backup-now", "...", key))

	defer run(t, "kubectl config set-context --current --namespace shardstream")
	w.follow("operate/backup.md", "kubectl create namespace restore-test", "...", key)
	for _, flag := range []string{"--list", "--until=" + until} {
		t.Log(w.follow("operate/backup.md", "restore.extraArgs={--list}", "helm upgrade", "helm upgrade --install", "--list", flag))
	}
	w.applyValues(example(t, "operate/backup.md", "backup.enabled=false"))
	in.awaitHealthy(t, 3)
	if out := w.asAdmin("restore-test", "shardstream tail drill --from trim-horizon --until now"); !strings.Contains(out, "early") || strings.Contains(out, "late") {
		t.Errorf("want only the record from before %s:\n%s", until, out)
	}
	if jobs := run(t, "kubectl get cronjobs -o name"); strings.Contains(jobs, "backup") {
		t.Errorf("the restored cluster would write backups: %s", jobs)
	}
	w.follow("deploy/kubernetes.md", "helm uninstall")
}

// installWithOwnSecrets follows "Provide your own Secrets".
func (in *installation) installWithOwnSecrets(t *testing.T) {
	in.deleteNamespace(t)
	w := newWorkstation(t)
	w.follow("deploy/kubernetes.md", "deploy/setup.sh")
	run(t, restrictPods)
	w.shell("helm install shardstream deploy/helm/shardstream --wait --values your-values.yaml " + example(t, "deploy/kubernetes.md", "auth.createAdminKey=false"))
	w.follow("deploy/kubernetes.md", "kubectl create secret generic shardstream-admin")
	if secrets := run(t, "kubectl get secrets -o name"); strings.Contains(secrets, "authority") {
		t.Errorf("the CA's private key is in Kubernetes: %s", secrets)
	}
	in.awaitHealthy(t, 3)
	in.createStream(t)
}

// withSmallManifests returns a workstation whose plain manifests fit on two cores.
func withSmallManifests(t *testing.T) workstation {
	w := newWorkstation(t)
	w.shell(`sed -i 's/cpu: "1"/cpu: 50m/' deploy/kubernetes/*.yaml`)
	return w
}

// startWithoutTLS replaces the chart with plain manifests without mTLS. Clients keep using HTTPS.
func (in *installation) startWithoutTLS(t *testing.T) {
	in.uninstall(t)
	w := withSmallManifests(t)
	w.shell("sed -i 's/- --certs=.*/- --insecure/; /SHARDSTREAM_CERTS/d' deploy/kubernetes/*.yaml")
	w.follow("deploy/kubernetes.md", "kubectl apply -k")
	in.awaitHealthy(t, 3)
}

// moveToTLS follows the steps for Kubernetes in docs/deploy/tls.md, and then "Install without Helm" in docs/deploy/kubernetes.md.
func (in *installation) moveToTLS(t *testing.T) {
	w := withSmallManifests(t)
	all, exceptGateways := example(t, "deploy/kubernetes.md", "kubectl apply -k"), example(t, "deploy/tls.md", "component!=gateway")
	for _, step := range []struct{ edit, apply, kind, component string }{
		{`s/\( *- \)--certs=.*/&\n\1--insecure\n\1--tls-mode=accept/`, exceptGateways, "statefulset", "broker"},
		{"s/--tls-mode=accept/--tls-mode=prefer/", exceptGateways, "statefulset", "broker"},
		{"", all, "deployment", "gateway"},
		{"/--insecure/d; /--tls-mode/d", all, "statefulset", "broker"},
	} {
		in.replaced(t, step.component, func() {
			w.shell("sed -i '" + step.edit + "' deploy/kubernetes/broker.yaml")
			w.shell(step.apply)
			run(t, "kubectl rollout status", step.kind+"/shardstream-"+step.component)
		})
	}
	w.write("your-values.yaml", "broker: {cpu: 50m}\ngateway: {cpu: 50m}\n")
	w.follow("deploy/kubernetes.md", "--take-ownership")
	in.awaitHealthy(t, 3)
}

// deleteNode follows "Handle a lost node". It also stops a second broker, whose restart check can't pass.
func (in *installation) deleteNode(t *testing.T) {
	w := newWorkstation(t)
	brokers := map[string]string{}
	for _, p := range pods(t, "broker") {
		brokers[p.Spec.NodeName] = p.Metadata.Name
	}
	in.nodes.kill(t, "node3")
	run(t, "kubectl wait --timeout=5m --for=condition=Ready=Unknown node/node3")
	w.follow("deploy/kubernetes.md", "kubectl delete node", "NAME", "node3")
	// Without the grace period, the preStop hook would wait for 5 minutes.
	w.follow("deploy/kubernetes.md", "--grace-period=30", "NAME", brokers["node2"]+" --timeout=2m")
	await(t, func() error { // the new pod is pending, because its volume is local
		_, err := try("kubectl", "wait", "--for=condition=PodScheduled=False", "pod/"+brokers["node3"])
		return err
	})
	in.nodes.start(t, "node3")
	in.nodes.awaitReady(t)
	in.awaitHealthy(t, 3)
}
