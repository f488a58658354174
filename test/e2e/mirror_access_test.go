package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// signedFlags returns the flags for a site with these keys, whose secret is "s". The key dev may do everything.
func signedFlags(t *testing.T, keys map[string]string) []string {
	text := "keys:\n  - {access-key: dev, secret-key: s}\n"
	for key, rights := range keys {
		text += fmt.Sprintf("  - {access-key: %s, secret-key: s, user: %[1]s, %s}\n", key, rights)
	}
	path := filepath.Join(t.TempDir(), "keys.yaml")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return []string{"--auth", "sigv4", "--credentials", path}
}

// as returns the site for commands with a key of signedFlags.
func (s mirrorSite) as(key string) *mirrorSite {
	s.Site = s.As(key)
	return &s
}

// actionsWithout returns a key's member with all actions but one.
func actionsWithout(all []string, omitted string) string {
	return `actions: ["` + strings.Join(slices.DeleteFunc(slices.Clone(all), func(a string) bool { return a == omitted }), `", "`) + `"]`
}

func keyWithout(action string) string { return "no-" + strings.ReplaceAll(action, ":", "-") }

// TestMirrorCreateNamesTheCause makes each mistake about a source. None that prevents the copy may leave a stream or a table.
func TestMirrorCreateNamesTheCause(t *testing.T) {
	t.Parallel()
	toCopy := []string{"DescribeStreamSummary", "ListShards", "GetShardIterator", "GetRecords", "dynamodb:DescribeTable", "dynamodb:Scan"}
	toServe := []string{"GetResourcePolicy", "ListStreamConsumers"}
	rights := slices.Concat(toCopy, toServe)
	keys := map[string]string{"reader": actionsWithout(rights, "")}
	for _, right := range rights {
		keys[keyWithout(right)] = actionsWithout(rights, right)
	}
	source := startSite(t, append(signedFlags(t, keys), "--auth-region", "us-east-1", "--stream", "orders")...)
	source.createLeaseTables("billing")
	source.put("orders", "a", 5)
	website := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }))
	t.Cleanup(website.Close)
	const region = "us-east-1"
	roles := []string{
		sourceRole("elsewhere", "reader", "s", "eu-west-1", source.Endpoint(), "*"),
		sourceRole("wrong-secret", "reader", "wrong", region, source.Endpoint(), "*"),
		sourceRole("unknown-key", "nobody", "s", region, source.Endpoint(), "*"),
		sourceRole("narrow", "reader", "s", region, source.Endpoint(), "team-*"),
		sourceRole("website", "reader", "s", region, website.URL, "*"),
		sourceRole("down", "reader", "s", region, "http://"+proctest.Addresses(t, 1)[0], "*"),
	}
	for key := range keys {
		roles = append(roles, sourceRole(key, key, "s", region, source.Endpoint(), "*"))
	}
	m := startSite(t, "--delivery-roles", proctest.SourceRoles(t, source.Endpoint(), roles...))

	const create = "mirror create orders --leases billing --role "
	for _, right := range toCopy {
		m.fails(create+keyWithout(right), "the role lacks the permission", right+" on the")
	}
	m.fails(create+"wrong-secret", "check the role's secret key") // the next role has the same access key
	m.fails(create+"reader --source absent", "the source has no stream absent in the region us-east-1")
	for flags, cause := range map[string]string{
		"elsewhere":   "the source is not in the region eu-west-1",
		"unknown-key": "does not know the role's access key",
		"narrow":      "stream orders",
		"website":     "check the role's endpoint",
		"down":        "cannot reach the source",
		"undefined":   "role/undefined",

		"reader --leases absent":  "the source has no table absent",
		"reader --kms-key absent": "absent",
		"reader --source arn:aws:kinesis:eu-west-1:000000000000:stream/orders": "has the region eu-west-1, but the role has the region us-east-1",
	} {
		m.fails(create+flags, cause)
	}
	must(t, lacks(m.run("stream list")+m.dynamo("ListTables", "{}"), "200 ", "!orders", "!billing"))

	m.mirror("orders", "--role reader --leases billing --source", streamARNs+"orders")
	m.awaitRecords("orders", 5)
	m.equals(source, "orders", time.Time{}, 5)
	m.fails(create+"reader", "Stream orders exists")
	for _, right := range toServe {
		out := m.run("mirror create without-" + right + " --source orders --role " + keyWithout(right))
		must(t, lacks(out, "withholds its records", "the role lacks the permission kinesis:"+right+" on the"))
	}
}

// TestMirrorRights takes each right away from a key that may just use a mirror.
func TestMirrorRights(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders")
	source.createLeaseTables("billing", "shipping")
	const create, release, promote = "mirror create orders --role source --leases billing,shipping", "mirror release orders billing", "mirror promote orders --force --yes --accept-loss unfenced"
	needs := map[string][]string{
		create:                 {"CreateStream", "iam:PassRole", "dynamodb:CreateTable"},
		"mirror status orders": {"DescribeStreamSummary"},
		release:                {"DescribeStreamSummary", "iam:PassRole", "dynamodb:UpdateItem"},
		promote:                {"UpdateShardCount", "ListShards", "iam:PassRole", "dynamodb:UpdateItem"},
	}
	all := slices.Concat(needs[create], needs[release], needs[promote])
	const scope = ", streams: [orders], roles: [source], leases: [billing, shipping]"
	keys := map[string]string{"owner": actionsWithout(all, "") + scope}
	for _, right := range all {
		keys[keyWithout(right)] = actionsWithout(all, right) + scope
	}
	keys[keyWithout("iam:PassRole")] = strings.Replace(keys[keyWithout("iam:PassRole")], "roles: [source], ", "", 1) // a key needs both or neither
	keys["other-stream"] = strings.Replace(keys["owner"], "[orders]", "[other]", 1)
	keys["other-role"] = strings.Replace(keys["owner"], "[source]", "[other]", 1)
	keys["other-table"] = strings.Replace(keys["owner"], "[billing, ", "[", 1)
	m := startMirrorSite(t, source.Endpoint(), signedFlags(t, keys)...)
	refuse := func(line string) {
		t.Helper()
		for _, right := range needs[line] {
			m.as(keyWithout(right)).fails(line, "not authorized", right)
		}
		m.as("other-stream").fails(line, "not authorized")
		if slices.Contains(needs[line], "iam:PassRole") {
			m.as("other-role").fails(line, "not authorized", "iam:PassRole")
			m.as("other-table").fails(line, "not authorized", "table/billing")
		}
	}
	owner := m.as("owner")

	refuse(create)
	owner.fails(create+" --kms-key alias/aws/kinesis", "not authorized", "StartStreamEncryption")
	m.fails(create+" --source absent", "has no stream absent", "the source says")
	owner.fails(create+" --source absent", "has no stream absent", "!the source says") // I31
	must(t, lacks(m.run("stream list"), "!orders"))
	owner.run(create)

	for _, line := range []string{"mirror status orders", release, promote} {
		refuse(line)
	}
	must(t, lacks(m.as("other-stream").run("mirror list"), "!orders"))
	must(t, lacks(owner.run("mirror list"), "orders"))
	must(t, lacks(owner.run("mirror status orders"), "COPYING", "!released"))
	owner.run(release)
	must(t, lacks(owner.run(promote), "released tables: shipping"))
}
