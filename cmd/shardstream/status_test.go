package main

import "testing"

// TestStatusOfWrongSettings checks which failed starts a supervisor should repeat.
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
	for _, c := range []struct {
		line, says string
		status     int
	}{
		{founder + "--colour blue", "--colour", 78},
		{founder + "--config unknown.yaml", "colour", 78},
		{founder + "--config half", "config file half", 78},
		{founder + "--tail-cache much", "--tail-cache much", 78},
		{founder + "--account-id 1", "12 digits", 78},
		{founder + "--advertise 127.0.0.1:7070", "without a port", 78},
		{gateway + "--auth sigv4", "needs --credentials", 78},

		{broker, "a new node needs", exitUsage}, // its disk may not be mounted yet
		{founder + "--config missing", "config file missing", exitUsage},
		{founder + "--gossip-key-file missing", "--gossip-key-file", exitUsage},
		{founder + "--gossip-key-file half", "gossip key", exitUsage},
		{gateway + "--tls-cert missing --tls-key missing", "--tls-cert", exitUsage},
		{gateway + "--auth sigv4 --credentials missing", "--credentials", exitUsage},
		{gateway + "--auth sigv4 --credentials half", "--credentials", exitUsage},
		{gateway + "--delivery-roles half", "--delivery-roles", exitUsage},
		{gateway + "--kms-keyring half", "--kms-keyring", exitUsage},
		{gateway + "--schemas missing", "--schemas", exitUsage},
		{gateway + "--audit-log half/audit", "--audit-log", exitUsage},
	} {
		t.Setenv(variable, "78")
		expectError(t, c.line, c.status, c.says)
		t.Setenv(variable, "")
		expectError(t, c.line, exitUsage, c.says)
	}
	for _, noFailure := range []string{"0", "256", "yes"} {
		t.Setenv(variable, noFailure)
		expectError(t, founder+"--colour blue", exitUsage, "--colour")
	}
}
