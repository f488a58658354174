package cluster

import (
	"os"
	"path/filepath"
	"testing"
)

func TestStatusNamesGatewayFilesThatAreNotInEffect(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path+".new", []byte(text), 0o600))
		must(t, os.Rename(path+".new", path))
		return path
	}
	flags := func(name string) []string {
		return []string{
			"--auth", "sigv4", "--credentials", write("keys-"+name, "keys: [{access-key: dev, secret-key: s}]\n"),
			"--delivery-roles", write("roles-"+name, "roles: []\n"),
		}
	}
	c := newCluster(t, 1)
	first := c.addGateway(flags("a")...)
	c.up(t)
	c.startGateway(t, "second", first.Program, flags("b")...)

	const role = "roles: [{arn: 'arn:aws:iam::000000000000:role/r', functions: [{name: f, url: 'http://127.0.0.1:1'}]}]\n"
	write("keys-a", "keys: [{access-key: dev, secret-key: rotated}]\n")
	write("roles-a", role)
	c.awaitFinding(t, "different credentials", "same file for --credentials")
	c.awaitFinding(t, "different delivery roles", "same file for --delivery-roles")

	write("keys-b", "keys: [\n")
	write("roles-b", "roles: [{arn: }]\n")
	c.awaitFinding(t, "credentials file has failed to load", "log")
	c.awaitFinding(t, "delivery roles file has failed to load", "log")

	write("keys-b", "# another layout\r\nkeys:\r\n- secret-key: 'rotated'\r\n  access-key: dev\r\n")
	write("roles-b", role)
	c.awaitNoFinding(t, "credentials")
	c.awaitNoFinding(t, "delivery roles")
	c.awaitHealthy(t)
}
