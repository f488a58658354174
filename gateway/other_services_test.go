package gateway

import (
	"strings"
	"testing"
)

// TestOtherServices complements test/clients/python/other_services.py with further protocols, HTTP/2 and authentication.
func TestOtherServices(t *testing.T) {
	const form, code = "application/x-www-form-urlencoded", "UnknownOperationException"
	open := newEnv(t)
	for _, e := range []*env{open, open.overH2C(), newAuthorizingEnv(t)} {
		e.sign = nil
		for _, c := range []struct{ service, method, path, contentType, want string }{
			{"s3", "PUT", "/bucket/key", "application/json", "<Error><Code>" + code},
			{"s3", "GET", "/v20180820/jobs", "", "<ErrorResponse><Error>"},
			{"ec2", "POST", "/", form, "<Response><Errors><Error><Code>" + code},
			{"iam", "POST", "/", form, "<ErrorResponse><Error>"},
			{"elasticfilesystem", "GET", "/2015-02-01/file-systems", "", `{"__type":"` + code},
			{"gamelift", "POST", "/service/GameLift/operation/ListFleets", "application/cbor", "\xa2\x66__type"},
		} {
			for _, presigned := range []bool{false, true} {
				r, scope := e.request("", c.contentType, []byte("x")), "KEY/20261124/eu-west-1/"+c.service+"/aws4_request"
				if r.Method, r.URL.Path = c.method, c.path; presigned {
					r.URL.RawQuery = "X-Amz-Credential=" + strings.ReplaceAll(scope, "/", "%2F") + "&X-Amz-Signature=0"
				} else {
					r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+scope+", SignedHeaders=host, Signature=0")
				}
				if c.contentType == "application/cbor" {
					r.Header.Set("Smithy-Protocol", "rpc-v2-cbor")
				}
				a := e.do(r)
				if got := string(a.raw); a.status != 400 || !strings.HasPrefix(got, c.want) || !strings.Contains(got, "but not "+c.service+".") {
					t.Errorf("%s %s: %d %q", c.service, c.path, a.status, got)
				}
			}
		}
	}
}

// TestServedCallsWithOtherScopes checks that the scope does not matter without authentication.
func TestServedCallsWithOtherScopes(t *testing.T) {
	e := newEnv(t)
	signed := []string{"Authorization", "AWS4-HMAC-SHA256 Credential=KEY/20261124/eu-west-1/execute-api/aws4_request"}
	identity := e.request("", "application/x-www-form-urlencoded", []byte("Action=GetCallerIdentity&Version=2011-06-15"), signed...)
	for _, a := range []answer{e.call("ListStreams", m{}, signed...), e.do(identity)} {
		if a.status != 200 {
			t.Errorf("%d %s", a.status, a.raw)
		}
	}
}
