package bucket

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"shardstream/internal/foreign"
)

func withoutRetries(o *s3.Options) { o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0 }

// openAt returns the bucket lake. All its connections go to the handler, whatever their host name is.
func openAt(t *testing.T, c S3Config, owner string, h http.HandlerFunc) Store {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", "1")
		h(w, r)
	}))
	t.Cleanup(web.Close)
	c.Endpoint, c.Region, c.AccessKey, c.SecretKey = "http://s3.test", "us-east-1", "a", "s"
	server, err := NewS3(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	b := server.Open("lake", owner).(*s3Bucket)
	b.client = s3.New(b.client.Options(), withoutRetries, func(o *s3.Options) {
		o.HTTPClient = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, web.Listener.Addr().String())
		}}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	})
	return b
}

func TestErrorsNameTheirCure(t *testing.T) {
	for _, c := range []struct {
		status                     int
		code, region, flags, owner string
		want                       string
		passes                     bool
	}{
		{status: 403, code: "AccessDenied", want: "can't write s3://lake/k: AccessDenied: no (the credentials need s3:PutObject there)"},
		{status: 403, code: "AccessDenied", region: "eu-west-1", owner: "111122223333", want: "account 111122223333 must own the bucket: name another owner with --bucket-owner"},
		{status: 301, code: "PermanentRedirect", region: "eu-west-1", want: "the bucket is not in us-east-1: set the role's region to eu-west-1"},
		{status: 301, code: "PermanentRedirect", region: "us-east-1", flags: "--s3-", want: "set --s3-endpoint to the address of the region"},
		{status: 400, code: "AuthorizationHeaderMalformed", flags: "--s3-", want: "set AWS_REGION to its region"},
		{status: 403, code: "SecondLevelDomainForbidden", want: "set the role's virtual-hosts"},
		{status: 403, code: "PathStyleDomainForbidden", flags: "--archive-", want: "set --archive-virtual-hosts"},
		{status: 403, code: "SignatureDoesNotMatch", want: "check the role's access-key and secret-key"},
		{status: 403, code: "InvalidAccessKeyId", flags: "--delivery-", want: "check AWS_ACCESS_KEY_ID"},
		{status: 404, code: "NoSuchBucket", want: "create the bucket"},
		{status: 400, code: "InvalidStorageClass", want: "InvalidStorageClass: no"},
		{status: 400, code: "KMS.NotFoundException", want: "the KMS key must exist"},
		{status: 403, code: "RequestTimeTooSkewed", want: "RequestTimeTooSkewed: no", passes: true},
		{status: 400, code: "InvalidRegionName", want: "set the role's region"},
		{status: 401, code: "Unauthorized", want: "check the role's access-key"},
		{status: 403, code: "QuotaExceeded", want: "QuotaExceeded: no", passes: true},
		{status: 400, code: "BadDigest", want: "BadDigest: no", passes: true},
		{status: 503, code: "SlowDown", want: "SlowDown: no", passes: true},
	} {
		err := openAt(t, S3Config{Flags: c.flags}, c.owner, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Amz-Bucket-Region", c.region)
			w.WriteHeader(c.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", c.code)
		}).Put(t.Context(), "k", nil)
		if err == nil || !strings.Contains(foreign.Reveal(err), c.want) || strings.Contains(err.Error(), ": no") || IsPermanent(err) == c.passes {
			t.Errorf("%+v: got %v; definite: %v", c, err, IsPermanent(err))
		}
	}
}

func TestTrialNamesEachRight(t *testing.T) {
	for request, right := range map[string]string{"GET /lake": "s3:ListBucket", "PUT /lake/k": "s3:PutObject", "GET /lake/k": "s3:GetObject", "DELETE /lake/k": "s3:DeleteObject"} {
		s := openAt(t, S3Config{}, "", func(w http.ResponseWriter, r *http.Request) {
			if r.Method+" "+r.URL.Path == request {
				w.WriteHeader(http.StatusForbidden)
			}
		})
		if err := Try(t.Context(), s, Trial{Key: "k", List: true, Get: true, Delete: true}); !IsPermanent(err) || !strings.Contains(err.Error(), right) {
			t.Errorf("without %s: got %v", right, err)
		}
		if err := Try(t.Context(), s, Trial{Key: "k"}); (err != nil) != (right == "s3:PutObject") {
			t.Errorf("a trial of puts without %s: got %v", right, err)
		}
	}
}

// Google rewrites Accept-Encoding before it checks a signature. Alibaba and Tencent need virtual hosts.
func TestRequestsSuitOtherStores(t *testing.T) {
	for virtual, want := range map[bool]string{false: "s3.test/lake/k", true: "lake.s3.test/k"} {
		s := openAt(t, S3Config{VirtualHosts: virtual}, "", func(_ http.ResponseWriter, r *http.Request) {
			if signature := r.Header.Get("Authorization"); r.Host+r.URL.Path != want || strings.Contains(signature, "accept-encoding") || r.Header.Get("Accept-Encoding") != "identity" {
				t.Errorf("%s %s%s has the headers %v", r.Method, r.Host, r.URL.Path, r.Header)
			}
		})
		if err := Try(t.Context(), s, Trial{Key: "k", Get: true, Delete: true}); err != nil {
			t.Error(err)
		}
	}
}

func TestConnectionErrorsNameTheirCure(t *testing.T) {
	private := httptest.NewUnstartedServer(nil)
	private.Config.ErrorLog = log.New(io.Discard, "", 0)
	private.StartTLS()
	defer private.Close()
	plain := httptest.NewServer(nil)
	defer plain.Close()
	for endpoint, want := range map[string]string{private.URL: "set AWS_CA_BUNDLE", strings.Replace(plain.URL, "http", "https", 1): "--s3-endpoint"} {
		b, err := S3Config{Endpoint: endpoint, AccessKey: "a", SecretKey: "s", Flags: "--s3-"}.Open(t.Context(), "s3://lake")
		if err == nil {
			s := b.(*s3Bucket)
			s.client = s3.New(s.client.Options(), withoutRetries)
			err = b.Delete(t.Context(), "k")
		}
		if err == nil || !strings.Contains(err.Error(), want) || IsPermanent(err) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
