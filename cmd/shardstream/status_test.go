package main

import "testing"

// TestStatusOfWrongSettings checks which failed starts a supervisor should not repeat.
func TestStatusOfWrongSettings(t *testing.T) {
	const (
		variable = "SHARDSTREAM_WRONG_SETTING_STATUS"
		broker   = "broker --data-dir data --grpc-listen 127.0.0.1:0 --raft-listen 127.0.0.1:0 --gossip-listen 127.0.0.1:0 "
		founder  = broker + "--bootstrap-expect 1 "
		gateway  = "gateway --brokers 127.0.0.1:1 --listen 127.0.0.1:0 "
	)
	t.Chdir(t.TempDir())
	writeFile(t, "unknown.yaml", "colour: blue")
	writeFile(t, "half", "keys: [")
	for _, c := range []struct{ line, says string }{
		{founder + "--colour blue", "--colour"},
		{founder + "--config unknown.yaml", "colour"},
		{founder + "--config half", "config file half"},
		{founder + "--tail-cache much", "--tail-cache much"},
		{founder + "--account-id 1", "12 digits"},
		{founder + "--advertise 127.0.0.1:7070", "without a port"},
		{gateway + "--auth sigv4", "needs --credentials"},
		{broker, "a new node needs"},
		{founder + "--config missing", "config file missing"},
		{founder + "--gossip-key-file missing", "--gossip-key-file"},
		{founder + "--gossip-key-file half", "gossip key"},
		{gateway + "--tls-cert missing --tls-key missing", "--tls-cert"},
		{gateway + "--insecure --auth sigv4 --credentials missing", "--credentials"},
		{gateway + "--insecure --auth sigv4 --credentials half", "--credentials"},
		{gateway + "--delivery-roles half", "--delivery-roles"},
		{gateway + "--kms-keyring half", "--kms-keyring"},
		{gateway + "--schemas missing", "--schemas"},
		{gateway + "--audit-log half/audit", "--audit-log"},
		{founder + "--archive s3://", "--archive"},
	} {
		t.Setenv(variable, "78")
		expectError(t, c.line, 78, c.says)
		t.Setenv(variable, "")
		expectError(t, c.line, exitUsage, c.says)
	}
	for _, line := range []string{founder + "--certs missing", gateway + "--certs missing"} {
		t.Setenv(variable, "78")
		expectError(t, line, 78, "cert")
		t.Setenv(variable, "")
		expectError(t, line, exitFailure, "cert")
	}
	for _, noFailure := range []string{"0", "256", "yes"} {
		t.Setenv(variable, noFailure)
		expectError(t, founder+"--colour blue", exitUsage, "--colour")
	}
}
