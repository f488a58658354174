package bucket

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/smithy-go"

	"shardstream/internal/foreign"
)

// refusal is an error that a server has answered.
type refusal struct {
	status  int
	code    string
	message foreign.Text
	region  string // of the bucket, if the answer names it
}

// coldCode is S3's answer to a GET of an object in cold storage.
const coldCode = "InvalidObjectState"

func (r *refusal) Error() string { return foreign.Code(r.code).Error() + ": " + r.message.Error() }

func (r *refusal) Unwrap() []error { return []error{foreign.Code(r.code), r.message} }

// Is maps HTTP statuses to the errors of package fs. A wrong clock and a full quota also have the status 403, but are no lack of
// permission, and can pass by themselves.
func (r *refusal) Is(target error) bool {
	switch r.status {
	case http.StatusNotFound:
		return target == fs.ErrNotExist
	case http.StatusUnauthorized, http.StatusForbidden:
		return target == fs.ErrPermission && r.code != "RequestTimeTooSkewed" && r.code != "QuotaExceeded"
	case http.StatusPreconditionFailed:
		return target == fs.ErrExist
	}
	return false
}

var (
	regionCodes = []string{"PermanentRedirect", "MovedPermanently", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException", "InvalidRegion", "InvalidRegionName"}
	// requestCodes refuse what a request asks for, so a retry fails too. Other responses with the status 400 can be about a body
	// that was corrupted in transit.
	requestCodes = []string{
		"InvalidArgument", "InvalidBucketName", "InvalidRequest", "InvalidStorageClass", "KeyTooLongError", "MethodNotAllowed", "NotImplemented",
		"InvalidObjectName", "KMS.DisabledException", "KMS.NotFoundException",
	}
)

// IsPermanent reports whether a retry would fail too, until somebody changes a setting, a permission or the bucket.
func IsPermanent(err error) bool {
	r, answered := errors.AsType[*refusal](err)
	isRefused := answered &&
		(r.status == http.StatusNotImplemented || slices.Contains(regionCodes, r.code) || slices.Contains(requestCodes, r.code))
	return isRefused || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) ||
		errors.Is(err, syscall.ENAMETOOLONG) || errors.Is(err, ErrNoKMS)
}

// IsFull reports whether a write has failed for lack of space, or because of a quota.
func IsFull(err error) bool {
	if r, answered := errors.AsType[*refusal](err); answered {
		return r.status == http.StatusInsufficientStorage || strings.HasSuffix(r.code, "QuotaExceeded")
	}
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// explain shortens the SDK's error to one line for an operator, and adds a remedy. action is a key of rights. Text that the store
// has chosen stays redacted (see package foreign). explain returns nil for nil.
func (b *s3Bucket) explain(action, key string, err error) error {
	if err == nil {
		return nil
	}
	api, answered := errors.AsType[smithy.APIError](err)
	_, cause, unsigned := strings.Cut(err.Error(), "get identity: ") // the SDK has no type for this error
	if unsigned && answered {
		// The answer is from STS or its like. It must not count as the store's refusal of the object.
		err = fmt.Errorf("got no AWS credentials: %w: %w (check AWS_ROLE_ARN, and that the role trusts this identity)",
			foreign.Code(api.ErrorCode()), foreign.Quote(api.ErrorMessage()))
	} else if answered {
		r := &refusal{code: api.ErrorCode(), message: foreign.Quote(api.ErrorMessage())}
		if answer, ok := errors.AsType[*awshttp.ResponseError](err); ok {
			r.status, r.region = answer.HTTPStatusCode(), answer.Response.Header.Get("X-Amz-Bucket-Region")
		}
		err = r
	} else if unsigned {
		err = fmt.Errorf("found no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a profile (%w)", foreign.Quote(cause))
	} else if stall, ok := errors.AsType[stallError](err); ok {
		err = stall
	} else if errors.Is(err, unconfirmedError{}) {
		err = unconfirmedError{}
	} else if call, ok := errors.AsType[*url.Error](err); ok {
		err = foreign.OfCall(call.Err)
	} else if errors.As(err, new(*smithy.DeserializationError)) {
		err = foreign.OfCall(err)
	}
	if cure := b.cure(action, err); cure != "" {
		err = fmt.Errorf("%w (%s)", err, cure)
	}
	return fmt.Errorf("can't %s s3://%s/%s%s: %w", action, b.name, b.prefix, key, err)
}

// rights has the permission that each action of explain needs.
var rights = map[string]string{"list": "s3:ListBucket", "find": "s3:GetObject", "read": "s3:GetObject", "write": "s3:PutObject", "delete": "s3:DeleteObject"}

// cure returns what an operator can do about an error, or "".
func (b *s3Bucket) cure(action string, err error) string {
	r, answered := errors.AsType[*refusal](err)
	if !answered {
		return b.cureConnection(err)
	}
	if problem := b.keys.Problem(); problem != nil && r.code != "NoSuchKey" { // stores have many codes for a revoked key
		return problem.Error()
	}
	signedFor := b.client.Options().Region
	switch {
	case r.code == coldCode:
		return "it is in cold storage: thaw it with 'aws s3api restore-object', and check the bucket's lifecycle rules"
	case slices.Contains(regionCodes, r.code) && r.region != signedFor:
		return fmt.Sprintf("the bucket is not in %s: set %s to %s", signedFor, b.setting("region", "AWS_REGION"), cmp.Or(r.region, "its region"))
	case slices.Contains(regionCodes, r.code):
		return "set " + b.setting("endpoint", "") + " to the address of the region " + r.region
	case r.code == "SecondLevelDomainForbidden" || r.code == "PathStyleDomainForbidden":
		return "the store needs the bucket's name in the host name: set " + b.setting("virtual-hosts", "")
	case r.code == "InvalidAccessKeyId" || r.code == "SignatureDoesNotMatch" || r.code == "ExpiredToken" || r.code == "InvalidToken" || r.status == http.StatusUnauthorized:
		return "check " + b.setting("access-key and secret-key", "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the profile") + ", and " + b.setting("endpoint", "")
	case r.code == "NoSuchBucket":
		return "create the bucket, or check " + b.setting("endpoint", "")
	case r.code == "BadRequest", r.code == "NoSuchKey" && action == "list": // the SDK names a 400 without an error document BadRequest
		return b.checkEndpoint()
	case strings.Contains(foreign.Reveal(r), "KMS") || strings.Contains(foreign.Reveal(r), "kms:"):
		return "the KMS key must exist and be enabled, and the credentials need kms:GenerateDataKey and kms:Decrypt for it"
	case errors.Is(r, fs.ErrPermission) && b.owner != "":
		return fmt.Sprintf("the credentials need %s there, and account %s must own the bucket: "+
			"name another owner with --bucket-owner, which is ExpectedBucketOwner in the API", rights[action], b.owner)
	case errors.Is(r, fs.ErrPermission):
		return "the credentials need " + rights[action] + " there"
	}
	return ""
}

func (b *s3Bucket) cureConnection(err error) string {
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "set AWS_CA_BUNDLE to a file with the store's CA certificate"
	case errors.Is(err, http.ErrSchemeMismatch), err.Error() == foreign.Withheld: // as for a web page, or a URL with s3://
		return b.checkEndpoint()
	case errors.As(err, new(net.Error)), errors.As(err, new(stallError)):
		return "check that the store runs, and " + b.setting("endpoint", "")
	}
	return ""
}

func (b *s3Bucket) checkEndpoint() string {
	return "check that " + b.setting("endpoint", "") + " is the http:// or https:// URL of the store's S3 API, without the bucket's name"
}

// setting returns the name under which the operator knows a setting: a field of a role, or a flag. For a setting that has no
// flag, variables names the environment variables that take its place.
func (b *s3Bucket) setting(name, variables string) string {
	if b.config.Flags == "" {
		return "the role's " + name
	}
	return cmp.Or(variables, b.config.Flags+name)
}
