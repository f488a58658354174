package main

import "testing"

func TestProfileServesBenchBackupAndSupportBundle(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "keys.yaml", "keys: [{access-key: P, secret-key: p}]")
	n := startNode(t, "--auth=sigv4", "--credentials=keys.yaml")
	writeFile(t, "config", "[profile p]\naws_access_key_id = P\naws_secret_access_key = p\nendpoint_url = "+n.endpoint+
		"\nservices = p\n[services p]\nshardstream =\n  broker = "+n.broker+"\n")
	t.Setenv("AWS_CONFIG_FILE", "config")
	expectJSON(t, "bench put --profile p -d 20ms --shards 1", `"endpoint":"`+n.endpoint)
	expectJSON(t, "backup backups --profile p", `"name":"2`)
	expectJSON(t, "support-bundle --profile p --duration 0 --gateway "+n.endpoint, `"missing":\[\]`)
}
