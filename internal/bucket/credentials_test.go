package bucket

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"shardstream/internal/foreign"
)

// openAsPod returns a bucket in the environment of a pod with a role: a token, and neither keys nor a
// region. Each object's content is the access key with which the bucket has read it.
func openAsPod(t *testing.T, sts http.HandlerFunc) (b *s3Bucket, tokenFile string) {
	tokens := httptest.NewServer(sts)
	t.Cleanup(tokens.Close)
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, scope, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		key, _, _ := strings.Cut(scope, "/")
		fmt.Fprint(w, key, " ", r.Header.Get("X-Amz-Security-Token"))
	}))
	t.Cleanup(store.Close)
	tokenFile = filepath.Join(t.TempDir(), "token")
	writeToken(t, tokenFile, "first")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_PROFILE": "", "AWS_REGION": "", "AWS_DEFAULT_REGION": "",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_EC2_METADATA_DISABLED": "true", "AWS_MAX_ATTEMPTS": "1",
		"AWS_WEB_IDENTITY_TOKEN_FILE": tokenFile, "AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/archive", "AWS_ENDPOINT_URL_STS": tokens.URL,
	} {
		t.Setenv(name, value)
	}
	opened, err := S3Config{Endpoint: store.URL, Flags: "--s3-"}.Open(t.Context(), "s3://lake")
	if err != nil {
		t.Fatal(err)
	}
	b = opened.(*s3Bucket)
	b.client = s3.New(b.client.Options(), withoutRetries)
	return b, tokenFile
}

func writeToken(t *testing.T, file, token string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A request that is signed in the last seconds of a session can arrive after its end, and S3's refusal is not retried.
func TestWebIdentityIsRenewedBeforeItExpires(t *testing.T) {
	b, tokenFile := openAsPod(t, func(w http.ResponseWriter, r *http.Request) {
		token := r.FormValue("WebIdentityToken")
		left := map[string]time.Duration{"first": 30 * time.Second, "second": time.Hour}[token]
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId>
			<SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, token, time.Now().Add(left).UTC().Format(time.RFC3339))
	})
	for _, step := range []struct{ token, want string }{{"first", "first"}, {"second", "second"}, {"third", "second"}} {
		writeToken(t, tokenFile, step.token)
		if got, err := b.Get(t.Context(), "k"); err != nil || string(got) != step.want+" session" {
			t.Errorf("with the %s token: signed as %q, want the %s session: %v", step.token, got, step.want, err)
		}
	}
}

// Backups take an object for lost if the store refuses it.
func TestRefusedTokenSaysNothingAboutTheObject(t *testing.T) {
	for status, code := range map[int]string{403: "AccessDenied", 404: "NotFound", 400: "InvalidIdentityToken"} {
		b, _ := openAsPod(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprintf(w, "<ErrorResponse><Error><Code>%s</Code><Message>no</Message></Error></ErrorResponse>", code)
		})
		_, err := b.Get(t.Context(), "k")
		want := "can't read s3://lake/k: got no AWS credentials: " + code + ": no (check AWS_ROLE_ARN, and that the role trusts this identity)"
		if err == nil || foreign.Reveal(err) != want || Refused(err) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("status %d: got %v; refused: %v", status, err, Refused(err))
		}
	}
}
