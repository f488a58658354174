package credentials

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"shardstream/gateway/access/issuer"
)

func TestWideRolesAreRefused(t *testing.T) {
	const github, google, own = "https://token.actions.githubusercontent.com", "https://accounts.google.com", "https://idp"
	for _, c := range [][3]string{
		{github, `subjects: ["*"]`, "other people"},
		{github, `subjects: ["repo:shop/*", "repo:*"]`, `by the subject "repo:*"`},
		{github, `subjects: ["repo:shop*"]`, "other people"},
		{github, `subjects: ["repo:sho?/app:*"]`, "other people"},
		{github, `subjects: ["*:shop/app:*"]`, "other people"},
		{github, `subjects: ["repo:shop/*"]`, ""},
		{github, `subjects: ["repo:shop@12/app@34:*", "repo:shop/app:pull_request", "repository_owner:shop"]`, ""},
		{github, `subjects: ["job_workflow_ref:shop/*"]`, "other people"},
		{github, `subjects: ["job_workflow_ref:shop/ci/.github/workflows/a.yml@refs/heads/main"]`, "other people"},
		{github, `subjects: ["environment:live"]`, "other people"},
		{github, `subjects: ["environment:live:repository_owner:shop"]`, ""},
		{github, `claims: {ref: refs/heads/main}`, "other people"},
		{github, `claims: {repository_owner: [shop, shop*]}`, "other people"},
		{github, `claims: {repository_owner: shop}`, ""},
		{"https://gitlab.com", `subjects: ["project_path:shop*"]`, "other people"},
		{"https://gitlab.com", `subjects: ["project_path:shop/*"]`, ""},
		{google, `subjects: ["1*"]`, "other people"},
		{google, `subjects: ["123"]`, ""},
		{google, `claims: {email: "*@gmail.com"}`, "other people"},
		{google, `claims: {email: "*@example.org", hd: example.org}`, ""},
		{google, `claims: {email: [a@gmail.com, "*@shop.iam.gserviceaccount.com"]}`, ""},
		{own, `claims: {email: "*example.org"}`, "other domains"},
		{own, `claims: {email: "*@example.*"}`, "other domains"},
		{own, `subjects: ["*"]`, "line 2: role/r admits everyone"},
		{own, `subjects: ["*"], confirm-wide: true`, ""},
		{own, `claims: {groups: "*", aud: a}`, "everyone"},
		{own, `subjects: ["*"], claims: {groups: ops}`, ""},
		{own, `subjects: ["system:*"]`, "other namespaces"},
		{own, `subjects: ["system:serviceaccount:*"]`, "other namespaces"},
		{own, `subjects: ["system:serviceaccount:*:app"]`, "other namespaces"},
		{own, `subjects: ["system:serviceaccount:shop*"]`, "other namespaces"},
		{own, `subjects: ["system:serviceaccount:shop:*", "system:serviceaccount:team-*", "staff-*"]`, ""},
	} {
		text := fmt.Appendf(nil, "issuers: [{url: %q, audience: a}]\nidentities: [{role: r, issuer: %[1]q, %s}]", c[0], c[1])
		if _, err := Parse(text); !strings.Contains(fmt.Sprint(err), c[2]) || (err == nil) != (c[2] == "") {
			t.Errorf("%q: a start says %v", c, err)
		}
		if s, err := mustParse(t, "keys: []").Next(text); err != nil || s.HasRoles() != (c[2] == "") {
			t.Errorf("%q: a reload has the error %v, or the wrong roles", c, err)
		}
	}
}

const twoClaims = anIssuer + "identities:\n  - role: r\n    issuer: https://idp\n" +
	"    claims:\n      groups:\n        - ops-?\n      site: north\n    subjects: [shop-*]\n"

func TestNewCallersOfARole(t *testing.T) {
	for _, c := range [][3]string{
		{"shop-*", "shop-a*", "[]"},
		{"ops-?", "ops-a", "[]"},
		{"site: north", "other: []", "[]"},
		{"ops-?", "ops-*", `"ops-*" in the claim "groups"`},
		{"site:", "sight:", `without the claim "site"`},
		{"subjects: [shop-*]", "", `the subject "*"`},
		{"audience: a", "audience: [a, b]", `the audience "b"`},
		{"audience: a", "audience: a\n    jwks-file: x", "another source"},
		{"idp", "new", `tokens of https://new with a subject in ["shop-*"] and the claim "groups"`},
	} {
		changed := mustParse(t, strings.ReplaceAll(twoClaims, c[0], c[1]))
		if got := fmt.Sprint(changed.roles["r"].admitsBeyond(mustParse(t, twoClaims).roles["r"])); !strings.Contains(got, c[2]) {
			t.Errorf("%q: %s", c, got)
		}
	}
}

func TestCutOffClaimsAdmitNobodyNew(t *testing.T) {
	rest, subjects, _ := strings.Cut(twoClaims, "    subjects:")
	for _, text := range []string{twoClaims, strings.Replace(rest, "    claims:", "    subjects:"+subjects+"    claims:", 1)} {
		whole := mustParse(t, text)
		slow := whole // has seen each earlier cut
		for end := range len(text) {
			for _, previous := range []*Set{whole, slow} {
				s, err := previous.Next([]byte(text[:end]))
				if err != nil || s.roles["r"] == nil {
					continue
				}
				if slow = s; s.roles["r"].admitsBeyond(whole.roles["r"]) != nil {
					t.Errorf("%q admits %s", text[:end], s.roles["r"].admitsBeyond(whole.roles["r"]))
				}
			}
		}
	}
}

func TestKubernetesAudienceIsOneValue(t *testing.T) {
	s, err := Settings{KubernetesAudience: "a,b"}.Parse([]byte("keys: []"))
	want := []issuer.Config{{URL: issuer.OwnCluster, Audiences: []string{"a,b"}}}
	if err != nil || !reflect.DeepEqual(s.Issuers, want) {
		t.Errorf("%v, %v", s, err)
	}
}
