//go:build linux

package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// render returns the chart's objects by KIND/NAME, each as one line of JSON.
func render(t *testing.T, values string) (map[string]string, error) {
	t.Helper()
	return renderChart(t, chart, values)
}

func renderChart(t *testing.T, chart, values string) (map[string]string, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "values.yaml")
	must(t, os.WriteFile(file, []byte(values), 0o600))
	out, err := try("helm", "template", "shardstream", chart, "--kube-version=1.30.0", "--namespace=eu", "--values", file)
	objects := map[string]string{}
	for d := yaml.NewDecoder(strings.NewReader(out)); err == nil; {
		var o map[string]any
		if err := d.Decode(&o); errors.Is(err, io.EOF) {
			break
		} else {
			must(t, err)
		}
		text, err := json.Marshal(o)
		must(t, err)
		objects[fmt.Sprint(o["kind"], "/", o["metadata"].(map[string]any)["name"])] = string(text)
	}
	return objects, err
}

// TestValues covers the values that the scenarios do not use.
func TestValues(t *testing.T) {
	needsKubernetes(t)
	const broker, gateway, job = "StatefulSet/shardstream-broker", "Deployment/shardstream-gateway", "Job/shardstream-secrets"
	const backup, s3 = "CronJob/shardstream-backup", "backup: {enabled: true, s3: {url: 's3://b/p', endpoint: 'https://s3.example', secret: bucket}}"
	const audience, annotated = "auth: {kubernetesAudience: streams}", "serviceAccountAnnotations: {role: a}"
	digest := "sha256:" + strings.Repeat("0", 64)
	threeZones, err := os.ReadFile(filepath.Join(chart, "values-three-zones.yaml"))
	must(t, err)
	for _, tt := range []struct{ values, object, want, unwanted string }{
		{"image: {digest: '" + digest + "'}", job, `"shardstream@` + digest, `"image":"shardstream:`},
		{"image: {pullSecrets: [registry]}", job, `"imagePullSecrets":[{"name":"registry"}]`, ""},
		{"broker: {memory: 8Gi, nodeSelector: {disk: ssd}}", broker, `"6960MiB"`, "4Gi"},
		{"broker: {replicas: 6}", broker, "--bootstrap-expect=4", ""},
		{"broker: {restartCheckSeconds: 600}", broker, `"terminationGracePeriodSeconds":4245,`, "300s"},
		{"broker: {catchUpSeconds: 0}", broker, `"terminationGracePeriodSeconds":345,"topology`, "86400"},
		{"broker: {catchUpSeconds: 600}", broker, `catch-up=600s"`, "3600"},
		{"broker: {preStopCatchUpSeconds: 0}", broker, `"terminationGracePeriodSeconds":345,"topology`, "3600"},
		{"broker: {preStopCatchUpSeconds: 7200}", broker, `"terminationGracePeriodSeconds":7545,`, "3600"},
		{"broker: {catchUpSeconds: 2592000}", broker, `"/readyz/in-sync?catch-up=2592000s"`, "2592345"},
		{"broker: {spreadZones: required}", broker, "DoNotSchedule", ""},
		{string(threeZones), "Service/shardstream", `"trafficDistribution":"PreferClose"`, ""},
		{string(threeZones), gateway, "DoNotSchedule", `"replicas":2`},
		{"gateway: {replicas: null}", gateway, "RollingUpdate", `"replicas"`},
		{"gateway: {replicas: 0}", gateway, `"replicas":0`, ""},
		{"{}", "Service/shardstream", "ClusterIP", "trafficDistribution"},
		{"gateway: {spreadZones: null}", gateway, "SHARDSTREAM_ZONE", "DoNotSchedule"},
		{"tls: {hosts: [a.example]}", job, "shardstream.eu.svc.cluster.local,localhost,a.example", ""},
		{"tls: {issuer: cert-manager}", job, "--gossip=shardstream-gossip", "authority"},
		{"tls: {issuer: cert-manager, hosts: [10.0.0.1]}", "Certificate/shardstream-gateway", `"localhost"],"ipAddresses":["10.0.0.1"]`, ""},
		{"{tls: {issuer: existing}, auth: {createAdminKey: false}}", job, "", "Job"},
		{"{}", backup, "", "CronJob"},
		{"{" + s3 + "}", backup, `"s3://b/p","--s3-endpoint=https://s3.example","--alert-after=25h","--keep=168h"],"envFrom":[{"secretRef":{"name":"bucket"}}]`, "/backups"},
		{"backup: {enabled: true, claim: c, alertAfter: 2h, extraArgs: [--verify]}", backup, `"--alert-after=2h","--verify"`, ""},
		{"{" + s3 + ", monitoring: {prometheusRule: {enabled: true}}}", "PrometheusRule/shardstream", "absent(shardstream_backup_age_seconds", ""},
		{"{" + s3 + ", tls: {issuer: cert-manager}}", "Certificate/shardstream-backup", `"organizationalUnits":["shardstream-backup"]`, ""},
		{"{" + s3 + ", restore: {enabled: true}}", broker, `"--s3-endpoint=https://s3.example"]`, "--join"},
		{"{" + s3 + ", restore: {enabled: true}}", broker, `"envFrom":[{"secretRef":{"name":"bucket"}}]`, "/backups"},
		{"{" + s3 + ", restore: {enabled: true}}", backup, "", "CronJob"},
		{"broker: {serviceAccount: mine}", broker, `"serviceAccountName":"mine"`, ""},
		{"gateway: {serviceAccount: mine}", gateway, `"serviceAccountName":"mine"`, ""},
		{"backup: {enabled: true, claim: c, serviceAccount: mine}", backup, `"serviceAccountName":"mine"`, ""},
		{"backup: {enabled: true, claim: c, serviceAccount: mine}", broker, "", "serviceAccountName"},
		{"{backup: {claim: c, serviceAccount: mine}, broker: {serviceAccount: other}, restore: {enabled: true}}", broker, `"serviceAccountName":"mine"`, "other"},
		{"broker: {" + annotated + "}", "ServiceAccount/shardstream-broker", `"annotations":{"role":"a"}`, ""},
		{"broker: {" + annotated + "}", broker, `"serviceAccountName":"shardstream-broker"`, `"automountServiceAccountToken":true`},
		{"broker: {" + annotated + "}", broker, `"checksum/service-account"`, "envFrom"},
		{"gateway: {" + annotated + "}", "ServiceAccount/shardstream-gateway", `"annotations":{"role":"a"}`, ""},
		{"gateway: {" + annotated + "}", gateway, `"serviceAccountName":"shardstream-gateway"`, `"automountServiceAccountToken":true`},
		{"gateway: {" + annotated + "}", gateway, `"checksum/service-account"`, ""},
		{"backup: {enabled: true, s3: {url: 's3://b'}, " + annotated + "}", backup, `"serviceAccount":"shardstream-backup","serviceAccountName":"shardstream-backup"`, "envFrom"},
		{"{backup: {s3: {url: 's3://b'}, " + annotated + "}, restore: {enabled: true}}", "ServiceAccount/shardstream-backup", `"annotations":{"role":"a"}`, ""},
		{"{backup: {s3: {url: 's3://b'}, " + annotated + "}, restore: {enabled: true}}", broker, `"serviceAccountName":"shardstream-backup"`, "envFrom"},
		{"{backup: {claim: c}, broker: {" + annotated + "}, restore: {enabled: true}}", broker, `"serviceAccountName":"shardstream-broker"`, ""},
		{"archive: {url: 's3://b'}", broker, `"--archive=s3://b"`, "envFrom"},
		{"broker: {serviceAccount: shardstream-broker}", "ServiceAccount/shardstream-broker", "", "ServiceAccount"},
		{"{}", gateway, `"automountServiceAccountToken":false`, "--kubernetes-audience"},
		{"{}", "ServiceAccount/shardstream-gateway", "", "ServiceAccount"},
		{audience, gateway, `"--kubernetes-audience=streams"`, ""},
		{audience, gateway, `"automountServiceAccountToken":true`, ""},
		{audience, gateway, `"serviceAccountName":"shardstream-gateway"`, ""},
		{audience, "ServiceAccount/shardstream-gateway", "ServiceAccount", "annotations"},
		{audience, broker, `"automountServiceAccountToken":false`, "serviceAccountName"},
		{"{" + audience + ", gateway: {serviceAccount: mine}}", gateway, `"serviceAccountName":"mine"`, `"automountServiceAccountToken":false`},
		{"functions: {charge: 'http://charge:9100'}", gateway, `"--function=charge=http://charge:9100"`, ""},
		// A mirror's ca-file is another key of the roles' Secret, and its source can be anywhere.
		{"channels: {secret: roles}", gateway, `"--delivery-roles=/etc/shardstream/channels/roles.yaml"`, ""},
		{"channels: {secret: roles}", gateway, `{"mountPath":"/etc/shardstream/channels","name":"channels","readOnly":true}`, ""},
		{"channels: {secret: roles}", gateway, `"secretName":"roles"`, `"items"`},
		{"channels: {secret: roles}", "NetworkPolicy/shardstream-broker", `"policyTypes":["Ingress"]`, "egress"},
		{"secrets: {keys: mine}", gateway, `"secretName":"mine"`, "shardstream-keys"},
		{"monitoring: {jobPrefix: shardstream-eu, serviceMonitor: {enabled: true}}", "ServiceMonitor/shardstream", `"shardstream-eu-$1"`, ""},
		{"monitoring: {jobPrefix: shardstream-eu, prometheusRule: {enabled: true}}", "PrometheusRule/shardstream", `job=\"shardstream-eu-broker\"`, `"shardstream-.+`},
		{"monitoring: {dashboard: {enabled: true}}", "ConfigMap/shardstream-dashboard", `\"panels\"`, ""},
		{
			"patches: {" + gateway + ": {spec: {template: {spec: {containers: [{name: gateway, lifecycle: null, env: [{name: A, value: b}]}]}}}}}",
			gateway, `"value":"870MiB"},{"name":"A","value":"b"}]`, "preStop",
		},
		{"patches: {" + gateway + ": {metadata: {labels: {team: a}}}}", gateway, `"team":"a"`, `"team":"a"}},"strategy"`},
	} {
		objects, err := render(t, tt.values)
		must(t, err)
		if got := objects[tt.object]; !strings.Contains(got, tt.want) || tt.unwanted != "" && strings.Contains(got, tt.unwanted) {
			t.Errorf("%s: want %s and not %s in %s", tt.values, tt.want, tt.unwanted, got)
		}
	}
	for values, want := range map[string]string{
		"broker: {replicas: 2}":                  "replicas",
		"gateway: {failedBatchStatus: 503}":      "remove gateway.failedBatchStatus",
		"broker: {replica: 5}":                   "replica",
		"backup: {enabled: true}":                "either backup.s3.url or backup.claim",
		"restore: {enabled: true}":               "either backup.s3.url or backup.claim",
		"patches: {Service/gateway: {spec: {}}}": "there is no object Service/gateway",

		"auth: {kubernetesAudience: true}":                  "kubernetesAudience",
		"backup: {serviceAccount: mine, " + annotated + "}": "either backup.serviceAccount or backup.serviceAccountAnnotations",
	} {
		if _, err := render(t, values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", values, err, want)
		}
	}
}

// TestOpenShift checks all pods, because OpenShift's default policy rejects IDs outside the namespace's range.
func TestOpenShift(t *testing.T) {
	needsKubernetes(t)
	for _, openShift := range []bool{false, true} {
		for _, restore := range []bool{false, true} {
			objects, err := render(t, fmt.Sprintf("{openShift: %t, backup: {enabled: true, claim: c}, restore: {enabled: %t}}", openShift, restore))
			must(t, err)
			for name, text := range objects {
				if !strings.Contains(text, `"containers"`) {
					continue
				}
				for field, want := range map[string]bool{`"runAsNonRoot":true`: true, `"runAsUser"`: !openShift, `"runAsGroup"`: !openShift, `"fsGroup"`: !openShift} {
					if strings.Contains(text, field) != want {
						t.Errorf("openShift=%t: %s has %s: want %t", openShift, name, field, want)
					}
				}
			}
		}
	}
}

// TestReusedValues replaces the chart's defaults with those of the previous release, as `helm upgrade --reuse-values`
// does. A value that is missing there must act like its default.
func TestReusedValues(t *testing.T) {
	needsKubernetes(t)
	if previousTree == "" {
		t.Fatal("this test needs the commits of the releases: git fetch --unshallow")
	}
	reused := t.TempDir()
	run(t, "cp --recursive --dereference", chart+"/.", reused)
	run(t, "cp", previousTree+"/deploy/helm/shardstream/values.yaml", reused)
	if _, err := renderChart(t, reused, "{}"); err == nil || !strings.Contains(err.Error(), "gateway.failedBatchStatus=null") {
		t.Errorf("got %v, want an error that says how to remove the obsolete value", err)
	}
	const values = "{image: {tag: same}, backup: {enabled: true, claim: c}, gateway: {failedBatchStatus: null}}"
	got, err := renderChart(t, reused, values)
	must(t, err)
	want, err := render(t, values)
	must(t, err)
	for name := range want {
		if got[name] != want[name] {
			t.Errorf("%s:\ngot  %s\nwant %s", name, got[name], want[name])
		}
	}
}

func TestEveryObjectTakesPatches(t *testing.T) {
	needsKubernetes(t)
	const monitoring = "monitoring: {serviceMonitor: {enabled: true}, prometheusRule: {enabled: true}, dashboard: {enabled: true}}\n"
	const accounts = "auth: {kubernetesAudience: a}\nbroker: {serviceAccountAnnotations: {role: a}}\n"
	for _, values := range []string{monitoring + accounts, "tls: {issuer: cert-manager}\nbackup: {enabled: true, claim: c}\n"} {
		objects, err := render(t, values)
		must(t, err)
		values += "patches:\n"
		for name := range objects {
			values += "  " + name + ": {metadata: {annotations: {patched: here}}}\n"
		}
		patched, err := render(t, values)
		must(t, err)
		for name := range objects {
			if !strings.Contains(patched[name], `"patched":"here"`) {
				t.Errorf("%s ignores its patch", name)
			}
		}
	}
}
