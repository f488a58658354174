package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func filesBelow(t *testing.T, dir string) (paths []string) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	}))
	return paths
}

func TestVersionRunsTheStartupChecks(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("XDG_CACHE_HOME", dir+"/cache")
	must(t, os.MkdirAll("lost/journal/1", 0o700))
	for name, text := range map[string]string{"keys.yaml": nodeKeys, "broken.yaml": "keys: [", "ready.json": "", "config.yaml": ""} {
		writeFile(t, name, text)
	}
	before := filesBelow(t, ".")
	const (
		gateway = "brokers: ['127.0.0.1:1'], listen: '127.0.0.1:0', http-listen: '127.0.0.1:0'"
		broker  = "bootstrap-expect: 1, grpc-listen: '127.0.0.1:0', raft-listen: '127.0.0.1:0', gossip-listen: '127.0.0.1:0', http-listen: ''"
		dev     = "listen: '127.0.0.1:0', grpc-listen: '127.0.0.1:0'"
		keys    = "auth: sigv4, credentials: keys.yaml"
		archive = "archive: 's3://b/p', archive-endpoint: 'minio:9000'"
	)
	for _, c := range []struct {
		config, line string
		status       int
		want         string
	}{
		{"gateway: {" + gateway + "}", "", exitOK, "gateway passes"},
		{"gateway: {" + gateway + ", " + keys + "}", "", exitUsage, "without an access key"},
		{"{" + gateway + ", " + keys + "}", "", exitUsage, "without an access key"},
		{"gateway: {" + gateway + ", " + keys + "}", "gateway --insecure", exitOK, "gateway passes"},
		{"gateway: {" + gateway + ", kms-keyring: broken.yaml}", "", exitUsage, "--kms-keyring"},
		{"gateway: {" + keys + "}", "", exitUsage, `add "gateway FLAGS"`},
		{"broker: {" + broker + "}", "", exitOK, "broker passes"},
		{"broker: {" + broker + ", " + archive + "}", "", exitUsage, "minio:9000"},
		{"broker: {" + broker + ", data-dir: lost}", "", exitFailure, "no identity.json"},
		{"{" + archive + "}", "", exitUsage, "minio:9000"},
		{"{broker: {" + broker + "}, gateway: {" + gateway + ", max-in-flight: 1KiB}}", "", exitUsage, "cannot hold a body"},
		{"dev: {" + dev + ", " + keys + ", tls: true, audit-log: audit, ready-file: ready.json, archive: archive}", "", exitOK, "dev passes"},
		{"dev: {" + dev + ", ephemeral: true, delivery-endpoint: 'file://" + dir + "/buckets'}", "", exitOK, "dev passes"},
		{"dev: {" + dev + ", stream: ['a b']}", "", exitUsage, "--stream a b"},
		{"dev: {" + dev + ", scrub-interval: -1s}", "", exitUsage, "--scrub-interval"},
		{"playground: {nodes: 2}", "", exitOK, "playground passes"},
		{"playground: {base-port: 65530}", "", exitUsage, "--base-port"},
		{"{certs: absent, archive-endpoint: 'http://127.0.0.1:1', log-level: debug}", "", exitOK, ""},
	} {
		writeFile(t, "config.yaml", c.config)
		status, stdout, stderr := runCLI(t, "", strings.Fields("version --config config.yaml "+c.line)...)
		if status != c.status || !strings.Contains(stderr, c.want) || strings.Count(stdout, "\n") != 1 {
			t.Errorf("%s %s: status %d, stdout %q, stderr %q; want %d and %q", c.config, c.line, status, stdout, stderr, c.status, c.want)
		}
	}
	if after := filesBelow(t, "."); !slices.Equal(before, after) {
		t.Errorf("the checks have changed the files from %q to %q", before, after)
	}

	writeFile(t, "config.yaml", "gateway: {"+keys+"}")
	t.Setenv("SHARDSTREAM_CONFIG", "config.yaml")
	expectCLI(t, "version", exitOK, "^shardstream ")
}

func TestVersionChecksARunningServer(t *testing.T) {
	t.Parallel()
	const ports = " --listen 127.0.0.1:0 --grpc-listen 127.0.0.1:0"
	dev := "dev --data-dir " + t.TempDir()
	endpoint := startCommand(t, strings.Fields(dev+ports+" --node-id a")...).printed(`endpoint: http://(\S+)`)
	expectCLI(t, "version "+dev+ports+" --listen "+endpoint, exitOK)
	if status, _, stderr := runCLI(t, "", strings.Fields("version "+dev+ports+" --node-id b")...); status != exitFailure ||
		!strings.Contains(stderr, `belongs to node "a"`) {
		t.Errorf("status %d, stderr %q", status, stderr)
	}
}

func TestVersionNamesSettingsWithAnUpgradeStep(t *testing.T) {
	t.Chdir(t.TempDir())
	const (
		key         = "keys:\n  - access-key: A\n    secret-key: a-secret-that-is-long-enough\n"
		restriction = "    streams: [orders]\n"
		endLine     = "end the credentials file"
		compression = "stream compression NAME off"
	)
	for _, c := range []struct{ keys, setting, want string }{
		{key, "", ""},
		{key + restriction, "", endLine},
		{key + restriction + "...\n", "", ""},
		{key, "default-compression: 'off'", compression},
	} {
		writeFile(t, "keys.yaml", c.keys)
		writeFile(t, "config.yaml", "dev: {listen: '127.0.0.1:0', grpc-listen: '127.0.0.1:0', auth: sigv4, credentials: keys.yaml, "+c.setting+"}")
		status, _, stderr := runCLI(t, "", "version", "--config", "config.yaml")
		for _, warning := range []string{endLine, compression} {
			if status != exitOK || strings.Contains(stderr, warning) != (warning == c.want) {
				t.Errorf("%q %s: status %d, stderr %q; want only %q", c.keys, c.setting, status, stderr, c.want)
			}
		}
	}
}
