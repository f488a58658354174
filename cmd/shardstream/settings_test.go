package main

import (
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"shardstream/cmd/internal/cli"
)

func TestOnlyServersAndConnectionsHaveSettings(t *testing.T) {
	everywhere := strings.Fields("config log-format log-level endpoint region profile broker certs")
	own := map[string]string{
		"backup":            "s3-endpoint s3-virtual-hosts",
		"restore":           "s3-endpoint s3-virtual-hosts archive archive-endpoint archive-virtual-hosts data-dir node-id",
		"cluster salvage":   "kms-keyring kms-endpoint kms-region",
		"stream restore":    "s3-endpoint s3-virtual-hosts kms-keyring kms-endpoint kms-region",
		"support-bundle":    "gateway",
		"access check":      "kubernetes-audience",
		"access create-key": "kubernetes-audience",
		"access explain":    "kubernetes-audience",
	}
	for _, command := range newParser(t, new(commandLine), io.Discard).Model.Leaves(false) {
		path := cli.CommandPath(command)
		if slices.Contains(servers, path) || path == "function" {
			continue
		}
		for _, f := range slices.Concat(command.AllFlags(false)...) {
			if len(f.Envs)+len(f.Tag.Envs) > 0 && !slices.Contains(everywhere, f.Name) && !slices.Contains(strings.Fields(own[path]), f.Name) {
				t.Errorf("%s takes --%s from %v", path, f.Name, f.Envs)
			}
		}
	}
}

func TestEnvironmentAndFileSetNoOptions(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", startNode(t, "--stream=s:1").endpoint)
	outputOf(t, "a\nb\n", "put s --key k")
	t.Setenv("SHARDSTREAM_COUNT", "1")
	t.Setenv("SHARDSTREAM_FROM", "latest")
	t.Setenv("SHARDSTREAM_JSON", "true")
	expectCLI(t, "tail s --no-follow", exitOK, "^a\nb\n$")
	expectCLI(t, "stream list", exitOK, "^[A-Z]")
	expectError(t, "queue create q s", exitUsage, "unset SHARDSTREAM_FROM, or pass --from")
	t.Setenv("SHARDSTREAM_PARTITION_KEY", "k")
	expectError(t, "put s", exitUsage, "unset SHARDSTREAM_PARTITION_KEY")
	expectCLI(t, "put s --key j", exitOK)

	file := filepath.Join(t.TempDir(), "config.yaml")
	writeFile(t, file, "tail: {count: 1}")
	expectError(t, "tail s --no-follow --config "+file, exitUsage, "unknown key tail.count")
}

// TestVersionChecksTheWholeConfigFile covers the check that the changelog asks for before an upgrade.
func TestVersionChecksTheWholeConfigFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	writeFile(t, file, "count: 1\nbench: {put: {keep: true}}\ngateway: {failed-batch-status: 200}")
	for _, problem := range []string{"unknown key count", "unknown key bench.put.keep", "remove gateway.failed-batch-status"} {
		expectError(t, "version --config "+file, exitUsage, problem)
	}
	writeFile(t, file, "region: eu-west-1\ndev: {node-id: a}\ngateway: {failed-batch-status: 503}\ntail: {endpoint: http://127.0.0.1:1}")
	expectCLI(t, "version --config "+file, exitOK, "^shardstream ")
}
