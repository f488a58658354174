package deliveryroles

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
)

const (
	lake  = "arn:aws:iam::000000000000:role/lake"
	role  = `  - {arn: "` + lake + `", endpoint: "http://s3", access-key: a, secret-key: hush, buckets: [lake, team-*]}` + "\n"
	roles = "roles:\n" + role
)

func TestMistakesGetOneLineWithoutSecrets(t *testing.T) {
	for _, c := range [][3]string{
		{roles, "", `no list "roles"`},
		{roles, roles + "---\n" + roles, "more than one document"},
		{role, role + role, "role 2: " + lake + " occurs twice"},
		{"secret-key", "secret", "line 2: secret is not a known field"},
		{"[lake, team-*]", "hush", "buckets must be a list"},
		{":role/", ":user/", "role 1: arn must"},
		{"http://s3", "s3", "the endpoint must"},
		{"http://s3", "http://a:hush@s3", "the endpoint must"},
		{"access-key: a, ", "", "give either"},
		{"access-key: a, secret-key: hush, ", "", "give either"},
		{"access-key", "aws-credentials: true, access-key", "give either"},
		{", buckets: [lake, team-*]", "", "list the allowed buckets"},
		{"buckets", "check-owner: ~, buckets", "check-owner has no value"},
		{"buckets", `catalog: {url: "http://c", warehouse: ""}, buckets`, "warehouse has no value"},
		{"team-*", "s3://team", "not a bucket's name"},
		{"buckets", "catalog: {token: hush}, buckets", "the catalog's URLs"},
		{"buckets", `catalog: {url: "http://c", warehouse: w, default-warehouse: true}, buckets`, "either warehouse or"},
		{"buckets", `catalog: {url: "http://c", default-warehouse: ~}, buckets`, "default-warehouse has no value"},
		{"buckets", `catalog: {url: "http://c", sigv4: true}, buckets`, "the name of a service"},
		{"buckets", `catalog: {url: "http://c", sigv4-region: eu-west-1}, buckets`, "needs sigv4"},
		{"buckets", `catalog: {url: "http://c", sigv4: glue, token: hush}, buckets`, "either sigv4"},
		{`"http://s3", access-key: a, secret-key: hush`, `"file:///d", catalog: {url: "http://c", sigv4: glue}`, "give either access-key"},
	} {
		_, err := Parse(t.Context(), []byte(strings.Replace(roles, c[0], c[1], 1)), "")
		if err == nil || !strings.Contains(err.Error(), c[2]) || strings.Contains(err.Error(), "hush") || strings.Contains(err.Error(), "\n") {
			t.Errorf("with %q: got %v, want %q", c[1], err, c[2])
		}
	}
}

func TestCatalogSettings(t *testing.T) {
	const arn = "arn:aws:s3tables:eu-west-1:111122223333:bucket/tables"
	for members, want := range map[string][3]string{
		"":                                     {"tables", "", ""},
		"warehouse: w":                         {"w", "", ""},
		"default-warehouse: true":              {"", "", ""},
		"sigv4: s3tables":                      {arn, "s3tables", "eu-west-1"},
		"sigv4: glue, sigv4-region: us-west-2": {"tables", "glue", "us-west-2"},
	} {
		s, err := Parse(t.Context(), []byte(strings.Replace(roles, "buckets", `region: eu-west-1, catalog: {url: "http://c", `+members+"}, buckets", 1)), "")
		if err != nil {
			t.Fatal(err)
		}
		c := s.roles[lake].Catalog(&pb.ChannelTable{BucketArn: arn})
		if got := [3]string{c.Warehouse, c.SigningName, c.SigningRegion}; got != want {
			t.Errorf("%s: got %q, want %q", members, got, want)
		}
		if c.SigningName != "" {
			if keys, err := c.Keys.Retrieve(t.Context()); err != nil || keys.SecretAccessKey != "hush" {
				t.Errorf("%s: the keys are not the role's: %v", members, err)
			}
		}
	}
}

// owners is a server that records the expected owners.
type owners []string

func (o *owners) Open(_, owner string) bucket.Store {
	*o = append(*o, owner)
	return nil
}

func TestOnlyRealOwnersAreSent(t *testing.T) {
	var sent owners
	for _, check := range []bool{true, false} {
		for _, owner := range []string{"111122223333", "000000000000"} {
			_, _ = (&Role{server: &sent, buckets: []string{"*"}, checkOwner: check}).Bucket("lake", owner)
		}
	}
	if got := strings.Join(sent, ","); got != "111122223333,,," {
		t.Errorf("got %s", got)
	}
}

func TestRemovalsTakeEffect(t *testing.T) {
	previous, err := Parse(t.Context(), []byte(roles), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][2]string{
		{role, "#" + role},
		{"[lake, team-*]", ""},
		{"[lake, team-*]", "[]"},
		{"[lake, team-*]", `""`},
		{"[lake, team-*]", `[~, ""]`},
		{", buckets: [lake, team-*]", ""},
		{"hush", ""},
		{"access-key: a, secret-key: hush, ", ""},
		{`"http://s3"`, ""},
		{`"` + lake + `"`, ""},
	} {
		s, err := previous.Next(t.Context(), []byte(strings.Replace(roles, c[0], c[1], 1)))
		if err == nil {
			_, err = s.Role(&pb.ChannelSettings{RoleArn: lake, DeadLetters: &pb.ChannelBucket{Name: "lake"}})
		}
		if s == nil || err == nil {
			t.Errorf("with %q for %q, the role keeps its bucket: %v", c[1], c[0], err)
		}
	}
}

func TestRequestsOnlyChoose_D9(t *testing.T) {
	file, err := Parse(t.Context(), []byte(roles), "")
	if err != nil {
		t.Fatal(err)
	}
	dir := Directory(t.TempDir())
	for _, c := range []struct {
		set                *Set
		role, bucket, dead string
		want               string // "": allowed
	}{
		{file, lake, "lake", "team-a", ""},
		{file, strings.Replace(lake, ":aws:", ":aws-cn:", 1), "lake", "lake", "add it to the file"},
		{file, lake, "other", "lake", "may not use"},
		{file, lake, "lake", "other", "may not use"},
		{file, lake + "2", "lake", "lake", "add it to the file"},
		{&Set{}, lake, "lake", "lake", "start it with"},
		{dir, "any", "any", "any", ""},
		{dir, "any", "..", "any", "may not use"},
		{dir, "any", "a/../..", "any", "may not use"},
		{dir, "any", "arn:aws:s3:us-east-1:000000000000:accesspoint:x", "any", "may not use"},
	} {
		_, err := c.set.Role(&pb.ChannelSettings{
			RoleArn: c.role, DeadLetters: &pb.ChannelBucket{Name: c.dead},
			Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{Bucket: &pb.ChannelBucket{Name: c.bucket}}},
		})
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || errors.Is(err, ErrRole) == (c.want == "may not use")) {
			t.Errorf("%s, %s, %s: got %v, want %q", c.role, c.bucket, c.dead, err, c.want)
		}
	}
}

func TestSchemasStayInTheirDirectory(t *testing.T) {
	dir := t.TempDir()
	schemas := filepath.Join(dir, "schemas")
	if err := errors.Join(os.MkdirAll(schemas+"/shop", 0o700), os.WriteFile(schemas+"/shop/order.json", []byte("{}"), 0o600), os.WriteFile(dir+"/keys.json", []byte("hush"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"shop/order": "{}", "shop/none": "", "../keys": "", "shop/../../keys": ""} {
		got, err := (&Set{schemas: schemas}).Schema("arn:aws:glue:r:000000000000:schema/" + name)
		if got != want || (err == nil) != (want != "") || err != nil && strings.Contains(err.Error(), dir) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestRolesTakeTheFormsOfFlags(t *testing.T) {
	s, err := Parse(t.Context(), []byte(strings.Replace(roles, `"http://s3"`, `AWS, virtual-hosts: oN, catalog: {url: "localhost:8181"}`, 1)), "")
	if err != nil || !s.roles[lake].checkOwner || s.roles[lake].catalog.URL != "http://localhost:8181" {
		t.Errorf("%v, %v", s, err)
	}
	_, err = Parse(t.Context(), []byte(strings.Replace(roles, "buckets", "virtual-hosts: maybe, buckets", 1)), "")
	if want := "line 2: virtual-hosts: want true or false"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
