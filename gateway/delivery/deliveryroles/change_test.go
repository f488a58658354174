package deliveryroles

import (
	"slices"
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/slips"
)

const limitedRole = `roles:
  - arn: ` + lake + `
    endpoint: file:///lake
    buckets:
      - lake-test
      - logs
    check-owner: true
    catalog:
      url: http://127.0.0.1:1
      warehouse: lake
    functions:
      - name: charge
        url: http://127.0.0.1:1
        concurrency: 2
    access-key: a
    secret-key: hush
    kinesis:
      endpoint: http://127.0.0.1:1
      streams:
        - orders-test
        - clicks
`

// probe returns what the role lake can do.
func probe(s *Set) (can []string) {
	r, err := s.Role(&pb.ChannelSettings{RoleArn: lake})
	if err != nil {
		return nil
	}
	catalog, f := r.Catalog(&pb.ChannelTable{BucketArn: "arn:aws:s3tables:us-east-1:000000000000:bucket/other"}), s.Function("charge")
	mayMirror := func(name string) bool {
		_, err := s.Source(lake, name)
		return err == nil
	}
	for right, has := range map[string]bool{
		"orders": mayMirror("orders"), "orders-test": mayMirror("orders-test"), "clicks": mayMirror("clicks"),
		"lake": r.allows("lake") == nil, "lake-test": r.allows("lake-test") == nil, "logs": r.allows("logs") == nil,
		"owner": !r.checkOwner, "warehouse": catalog.URL != "" && catalog.Warehouse != "lake",
		"charge": f != nil, "calls": f != nil && f.Slots() > 2,
	} {
		if has {
			can = append(can, right)
		}
	}
	return can
}

func TestSlipsInTheRolesFile(t *testing.T) {
	old, err := Parse(t.Context(), []byte(limitedRole), "")
	if err != nil {
		t.Fatal(err)
	}
	for kind, text := range slips.All(limitedRole) {
		next, err := old.Next(t.Context(), []byte(text))
		if err != nil {
			continue
		}
		_, refusal := Parse(t.Context(), []byte(text), "")
		if refusal != nil && !strings.Contains(refusal.Error(), "line ") {
			t.Errorf("%s: an error without a line: %v", kind, refusal)
		}
		for _, right := range probe(next) {
			named := slices.ContainsFunc(next.Gains[lake], func(gain string) bool { return strings.Contains(gain, right) })
			if !slices.Contains(probe(old), right) && (refusal != nil || !named) {
				t.Errorf("%s gives the right %q; gains: %q; a start says: %v\n%s", kind, right, next.Gains, refusal, text)
			}
		}
	}
	next, err := old.Next(t.Context(), []byte(strings.NewReplacer("- logs", "- lake", "- clicks", "- orders").Replace(limitedRole)+"  - endpoint: aws\n"))
	if err != nil || !slices.Equal(slices.Sorted(slices.Values(probe(next))), []string{"charge", "lake-test", "orders-test"}) {
		t.Errorf("a faulty file must remove rights, and add none: %+v, %v", next, err)
	}
	next, err = old.Next(t.Context(), []byte(strings.NewReplacer("- logs", "- lake", "  functions", "- functions").Replace(limitedRole)))
	if err != nil || !slices.Equal(probe(next), []string{"lake-test"}) {
		t.Errorf("a faulty file must remove rights, and add none: %+v, %v", next, err)
	}
}

func TestInvalidFileRevokesOnlyChangedRoles(t *testing.T) {
	const other = "  - {arn: 'arn:aws:iam::000000000000:role/other', functions: [{name: f, url: 'http://127.0.0.1:1'}]}\n"
	old, err := Parse(t.Context(), []byte(limitedRole+other), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, mistake := range []string{"oops: [\n", "oops: 1\n"} {
		if s := old.Revoke([]byte(limitedRole + mistake)); s.Function("f") != nil || len(probe(s)) != len(probe(old)) {
			t.Errorf("%q: the removed role stays, or the other role has only %q", mistake, probe(s))
		}
		narrower := strings.Replace(limitedRole, "      - logs\n", "", 1)
		if s := old.Revoke([]byte(narrower + other + mistake)); s.Function("f") == nil || probe(s) != nil {
			t.Errorf("%q: the unchanged role is gone, or the changed role has %q", mistake, probe(s))
		}
	}
}
