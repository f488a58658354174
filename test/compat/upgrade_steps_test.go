package compat

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/pack"
)

func TestUpgradeStatusNamesObjects(t *testing.T) {
	t.Parallel()
	uses := features{channels: true, mappings: true, mirrors: true}
	t.Run("held", func(t *testing.T) {
		t.Parallel()
		s := newInstallation(t, today, uses)
		s.setenv("SHARDSTREAM_HOLD_UPGRADE=true")
		checkUpgradeSteps(t, s)
	})
	t.Run("previous release", func(t *testing.T) {
		t.Parallel()
		binaries := releases(t)
		checkUpgradeSteps(t, newInstallation(t, program(binaries[len(binaries)-1]), uses))
	})
}

// checkUpgradeSteps creates objects with and without an upgrade step. It then checks that the named deliveries really pause.
func checkUpgradeSteps(t *testing.T, s *installation) {
	// The function ship has this role, and the function charge has the role of its own name.
	roles, err := os.ReadFile(s.Path("roles.yaml"))
	must(t, err)
	roles = append(roles, `  - {arn: "arn:aws:iam::000000000000:role/shop", functions: [{name: ship, url: "`+s.Endpoint()+`"}]}`+"\n"...)
	must(t, os.WriteFile(s.Path("roles.yaml"), roles, 0o600))
	s.start(t, s.program())
	s.awaitSteps(t, nil)

	for _, stream := range []string{"jobs", "banned", "logs", "source"} {
		s.change(t, "CreateStream", stream, m{"ShardCount": 1})
	}
	for _, stream := range []string{"jobs", "banned", "logs"} {
		s.run(t, "channel", "create", "of-"+stream, stream, "--bucket", "s3://lake/"+stream, "--from", "trim-horizon", "--freshness", "1s")
	}
	s.call(t, kinesis+"PutRecord", m{"StreamName": "logs", "PartitionKey": "a", "Data": []byte(pack.Gzip(`{"a":1}`))})
	createMapping := func(function string) string {
		return strings.TrimSpace(string(s.run(t, "mapping", "create", function, "jobs", "--from", "trim-horizon")))
	}
	charge, ship := createMapping("charge"), createMapping("ship")
	for _, mirror := range []string{"free", "locked", "tls", "unreadable"} {
		s.run(t, "mirror", "create", mirror, "--role", "self", "--source", "source")
	}
	const account = "arn:aws:iam::000000000000:"
	for stream, statement := range map[string]string{
		"jobs":       `"Action":"kinesis:*","Principal":{"AWS":["` + account + `role/shardstream","` + account + `role/shop"]}`,
		"banned":     `"Action":"kinesis:GetRecords","Principal":{"AWS":"` + account + `user/outcast"}`,
		"locked":     `"Action":"kinesis:PutRecords","Principal":"*"`,
		"tls":        `"Action":"kinesis:PutRecords","Principal":"*","Condition":{"Bool":{"aws:SecureTransport":"false"}}`,
		"unreadable": `"Action":"kinesis:GetRecords","Principal":"*","Condition":{"StringNotEquals":{"aws:SourceVpce":"vpce-1"}}`,
	} {
		policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Resource":%q,%s}]}`, arnOf(stream), statement)
		s.call(t, kinesis+"PutResourcePolicy", m{"ResourceARN": arnOf(stream), "Policy": policy})
	}
	s.change(t, "CreateStream", "scratch", m{"ShardCount": 1})
	s.call(t, kinesis+"DeleteStream", m{"StreamName": "scratch"})

	always := []string{
		"channel of-jobs denied", "channel of-logs dead-letters",
		"mirror locked lockout", "mirror tls needs-tls", "mirror unreadable lockout", "mirror unreadable withheld",
	}
	s.awaitSteps(t, slices.Concat(always, []string{"mapping " + charge + " role-unknown", "mapping " + ship + " role-unknown"}))
	always = append(always, "mapping "+ship+" denied")
	s.awaitSteps(t, always, "--roles-file", s.Path("roles.yaml"))
	if !testing.Short() {
		for i := range 99 {
			s.change(t, "CreateStream", fmt.Sprint("scratch", i), m{"ShardCount": 1})
			s.call(t, kinesis+"DeleteStream", m{"StreamName": fmt.Sprint("scratch", i)})
		}
		s.awaitSteps(t, append(always, "setting keep-deleted kept-streams"), "--roles-file", s.Path("roles.yaml"))
	}
	out, err := today.run(t, s.ClientEnv(), "cluster", "upgrade", "status")
	if err != nil || !strings.Contains(string(out), "channel of-jobs of stream jobs will pause") {
		t.Errorf("the text does not name the channel: %v\n%s", err, out)
	}

	s.stop(t, syscall.SIGTERM)
	s.hold(t)
	s.run(t, "cluster", "upgrade", "finish", "--yes")
	s.awaitSteps(t, nil)
	s.call(t, kinesis+"PutRecord", m{"StreamName": "jobs", "PartitionKey": "a", "Data": []byte("{}")})
	s.await(t, func() error {
		var denied []string
		for _, consumer := range list(s.json(t, "consumers", "list"), "consumers") {
			if slices.ContainsFunc(list(consumer, "troubles"), func(trouble any) bool { return text(trouble, "reason") == "denied" }) {
				denied = append(denied, text(consumer, "name"))
			}
		}
		if len(denied) != 2 || !slices.Contains(denied, "of-jobs") || !slices.Contains(denied, ship) {
			return fmt.Errorf("the denied consumers are %q", denied)
		}
		return nil
	})
}

// awaitSteps waits until the program under test names exactly these steps, each as "KIND NAME REASON".
func (s *installation) awaitSteps(t *testing.T, want []string, flags ...string) {
	t.Helper()
	s.await(t, func() error {
		out, err := today.run(t, s.ClientEnv(), append([]string{"cluster", "upgrade", "status", "--json"}, flags...)...)
		must(t, err)
		var got []string
		for _, step := range list(decode(t, out), "steps") {
			got = append(got, text(step, "kind")+" "+text(step, "name")+" "+text(step, "reason"))
		}
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("the steps are %q, want %q", got, want)
		}
		return nil
	})
}
