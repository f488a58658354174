package compat

import (
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"time"
)

// drillHandMadeSite configures a secondary site by hand, with its own failure bucket and an equivalent policy. It observes
// the checks of that site.
func (tr *trial) drillHandMadeSite() {
	t := tr.t
	primary := newInstallation(t, tr.program(), tr.features)
	function := httptest.NewServer(&tr.handler)
	t.Cleanup(function.Close)
	for s, bucket := range map[*installation]string{primary: "lake", tr.installation: "pond"} {
		must(t, os.MkdirAll(s.Path("buckets", bucket), 0o700))
		grants := fmt.Sprintf("[%s], functions: [{name: mail, protocol: http, url: %q}]", bucket, function.URL)
		file := fmt.Sprintf(roles, "file://"+s.Path("buckets"), primary.Endpoint())
		file = strings.NewReplacer("[lake]", grants, "[source, jobs]", "[jobs]").Replace(file)
		must(t, os.WriteFile(s.Path("roles.yaml"), []byte(file), 0o600))
	}
	primary.start(t, tr.program())
	tr.start(t, tr.program())
	putPolicy := func(s *installation, sid string) {
		const policy = `{"Statement":[{"Sid":%q,"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"kinesis:GetRecords","Resource":%q}]}`
		s.call(t, kinesis+"PutResourcePolicy", m{"ResourceARN": arnOf("jobs"), "Policy": fmt.Sprintf(policy, sid, arnOf("jobs"))})
	}
	primary.change(t, "CreateStream", "jobs", m{"ShardCount": 1})
	putPolicy(primary, "Primary")
	primary.run(t, "mapping", "create", "mail", "jobs", "--on-failure", "s3://lake")
	tr.run(t, "mirror", "create", "--all", "--role", "self")
	tr.run(t, "mirror", "status", "jobs", "--wait")
	putPolicy(tr.installation, "Secondary")
	tr.run(t, "mapping", "create", "mail", "jobs", "--standby", "--on-failure", "s3://pond")

	configuredMs := fmt.Sprint(time.Now().UnixMilli())
	tr.await(t, func() error {
		if standby := list(tr.json(t, "mirror", "status", "jobs"), "standbys")[0]; text(standby, "followedMs") < configuredMs {
			return fmt.Errorf("the mirror has not compared the sites again: %v", standby)
		}
		return nil
	})
	for _, line := range []string{"mirror promote --all --dry-run", "cluster status --consumers"} {
		o := tr.execute("sites: a secondary site with its own failure bucket and Sid", "", strings.Fields(line)...)
		o.stdout, o.stderr = "", o.stdout+o.stderr // the report has durations
		tr.seen = append(tr.seen, o)
	}
	if tr.program() == today { // the copy would fail if it replaced the bucket
		primary.run(t, "mapping", "update", "mail", "--batch-size", "7")
		tr.run(t, "mirror", "create", "--all", "--role", "self", "--with-settings")
	}
}
