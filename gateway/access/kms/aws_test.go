package kms

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/internal/foreign"
	"shardstream/stream"
)

// fakeKMS is an HTTP server with the API of AWS KMS. It "encrypts" by inverting all bits.
type fakeKMS struct {
	t      *testing.T
	refuse string   // code of the error that all calls get, "" for none
	seen   []string // operations that were called
}

type kmsRequest struct {
	KeyId, KeySpec    string
	CiphertextBlob    []byte
	EncryptionContext map[string]string
}

func (f *fakeKMS) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in kmsRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		f.t.Error(err)
	}
	operation := strings.TrimPrefix(r.Header.Get("X-Amz-Target"), "TrentService.")
	auth := r.Header.Get("Authorization")
	f.seen = append(f.seen, operation)
	if !strings.Contains(auth, "Credential=id/") || !strings.Contains(auth, "/eu-central-1/kms/aws4_request") {
		f.t.Errorf("signed as %s", auth)
	}
	if got := fmt.Sprint(in.EncryptionContext); got != "map[shardstream:cluster:c shardstream:stream:s]" {
		f.t.Errorf("context %s", got)
	}
	w.Header().Set("Content-Type", "application/x-amz-json-1.1")
	if f.refuse != "" {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, `{"__type":%q,"message":"because"}`, f.refuse)
		return
	}
	turned := func(b []byte) []byte {
		out := bytes.Clone(b)
		for i := range out {
			out[i] ^= 0xff
		}
		return out
	}
	switch operation {
	case "GenerateDataKey":
		if in.KeyId != "alias/orders" || in.KeySpec != "AES_256" {
			f.t.Errorf("%+v", in)
		}
		plain := bytes.Repeat([]byte{7}, KeySize)
		_ = json.NewEncoder(w).Encode(map[string]any{"KeyId": "arn", "Plaintext": plain, "CiphertextBlob": turned(plain)})
	case "Decrypt":
		_ = json.NewEncoder(w).Encode(map[string]any{"KeyId": "arn", "Plaintext": turned(in.CiphertextBlob)})
	default:
		f.t.Errorf("call of %s", operation)
	}
}

func openFakeKMS(t *testing.T) (*fakeKMS, *AWS) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	t.Setenv("AWS_CONFIG_FILE", "/dev/null")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
	f := &fakeKMS{t: t}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	a, err := OpenAWS(t.Context(), server.URL, "eu-central-1")
	must(t, err)
	return f, a
}

func TestAWSWrapsAndUnwraps(t *testing.T) {
	f, a := openFakeKMS(t)
	c := Context{Cluster: "c", Stream: "s"}
	plain, wrapped, err := a.GenerateDataKey(t.Context(), "alias/orders", c)
	if err != nil || len(plain) != KeySize || bytes.Equal(plain, wrapped) {
		t.Fatalf("%x, %x, %v", plain, wrapped, err)
	}
	if got, err := a.Unwrap(t.Context(), "alias/orders", wrapped, c); err != nil || !bytes.Equal(got, plain) {
		t.Fatalf("%x, %v", got, err)
	}
	if got := strings.Join(f.seen, " "); got != "GenerateDataKey Decrypt" {
		t.Error(got)
	}
}

// A pod with a role has a token, and no keys. Its first session is about to end, so it must get a second one.
func TestAWSUsesAWebIdentity(t *testing.T) {
	var sessions atomic.Int32
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		left := time.Hour
		if sessions.Add(1) == 1 {
			left = 30 * time.Second
		}
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>id</AccessKeyId>
			<SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, time.Now().Add(left).UTC().Format(time.RFC3339))
	}))
	defer sts.Close()
	server := httptest.NewServer(&fakeKMS{t: t})
	defer server.Close()
	token := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(token, []byte("token"), 0o600))
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_PROFILE": "",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/keys", "AWS_ENDPOINT_URL_STS": sts.URL,
	} {
		t.Setenv(name, value)
	}
	a, err := OpenAWS(t.Context(), server.URL, "eu-central-1")
	must(t, err)
	for range 3 {
		_, _, err := a.GenerateDataKey(t.Context(), "alias/orders", Context{Cluster: "c", Stream: "s"})
		must(t, err)
	}
	if got := sessions.Load(); got != 2 {
		t.Errorf("got %d sessions, want 2", got)
	}
}

func TestAWSRefusals(t *testing.T) {
	f, a := openFakeKMS(t)
	c := Context{Cluster: "c", Stream: "s"}
	for code, want := range map[string]Reason{
		"DisabledException": Disabled, "KMSInvalidStateException": InvalidState, "InvalidKeyUsageException": InvalidState,
		"AccessDeniedException": AccessDenied,
		"NotFoundException":     NotFound, "InvalidArnException": NotFound, "OptInRequired": OptInRequired,
		"ThrottlingException": Throttled, "LimitExceededException": Throttled,
		// These errors are not about the key: the service has failed, or the gateway's own
		// credentials are invalid.
		"UnrecognizedClientException": "", "ExpiredTokenException": "", "InvalidSignatureException": "",
		"KMSInternalException": "", "DependencyTimeoutException": "", "KeyUnavailableException": "",
	} {
		f.refuse = code
		_, _, generating := a.GenerateDataKey(t.Context(), "alias/orders", c)
		_, unwrapping := a.Unwrap(t.Context(), "alias/orders", []byte("x"), c)
		for _, err := range []error{generating, unwrapping} {
			var refused *Error
			if errors.As(err, &refused) != (want != "") || want != "" && (refused.Reason != want || foreign.Reveal(refused.Answer) != "because") ||
				strings.Contains(err.Error(), "because") || !strings.Contains(foreign.Reveal(err), "because") {
				t.Errorf("%s: %v", code, err)
			}
			if errors.As(kinded(err), &refused); want == "" && (refused == nil || refused.Reason != Unreachable) {
				t.Errorf("%s: %v", code, kinded(err))
			}
		}
	}
	f.refuse = "InvalidCiphertextException"
	if _, err := a.Unwrap(t.Context(), "", []byte("x"), c); !errors.Is(err, stream.Corrupt) {
		t.Errorf("a key that the service did not wrap: %v", err)
	}
}

func TestAWSNeedsARegion(t *testing.T) {
	for _, name := range []string{"AWS_REGION", "AWS_DEFAULT_REGION", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_CONFIG_FILE", "/dev/null")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
	if _, err := OpenAWS(t.Context(), AWSEndpoint, ""); err == nil || !strings.Contains(err.Error(), "--kms-region") {
		t.Error(err)
	}
	if _, err := OpenAWS(t.Context(), "http://127.0.0.1:1", ""); err != nil {
		t.Error(err)
	}
}

func TestAWSDefaultKey(t *testing.T) {
	f, a := openFakeKMS(t)
	c := Context{Cluster: "c", Stream: "s"}
	for _, alias := range []string{"alias/aws/kinesis", "arn:aws:kms:eu-central-1:111122223333:alias/aws/kinesis"} {
		f.refuse, a.DefaultKey = "AccessDeniedException", ""
		_, _, err := a.GenerateDataKey(t.Context(), alias, c)
		if refused, ok := errors.AsType[*Error](err); !ok || refused.Reason != AccessDenied || !strings.Contains(refused.Message, "--kms-default-key") {
			t.Errorf("%s: got %v", alias, err)
		}
		f.refuse, a.DefaultKey = "", "alias/orders" // the service accepts only this key
		_, _, err = a.GenerateDataKey(t.Context(), alias, c)
		must(t, err)
	}
	a.DefaultKey = "alias/other"
	_, _, err := a.GenerateDataKey(t.Context(), "alias/orders", c)
	must(t, err)
}
