package bucket

import (
	"errors"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go"
)

// endpointMistake returns the common mistake in the endpoint that explains an error of the SDK, or "". Endpoints are not
// refused in advance, because a proxy can make any host name or path correct.
func (b *s3Bucket) endpointMistake(action string, err error) string {
	endpoint, setting := aws.ToString(b.client.Options().BaseEndpoint), b.setting("endpoint", "")
	if endpoint == "" {
		return ""
	}
	u, invalid := url.Parse(endpoint)
	if invalid != nil || u.Scheme != "http" && u.Scheme != "https" {
		return setting + " must be the server's URL, beginning with https:// or http://"
	}
	var code, message string
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		code, message = api.ErrorCode(), api.ErrorMessage()
	}
	response := responseOf(err)
	listsAnObject := action == "list" && code == "NoSuchKey"
	// Without an error document, the SDK makes the code from the status.
	isS3Error := code != "" && code != strings.ReplaceAll(http.StatusText(response.StatusCode), " ", "")
	isOtherResponse := !isS3Error && action != "find" && response.StatusCode != 0 && response.StatusCode < http.StatusRequestTimeout
	switch {
	case listsAnObject && path.Base(u.Path) == b.name:
		return setting + " must not contain the bucket's name: remove /" + b.name + " from its end"
	case listsAnObject:
		return setting + " must not contain a bucket's name, neither in its host name nor as a path"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "the server does not use TLS: begin " + setting + " with http://"
	case isOtherResponse && u.Scheme == "http" && (response.StatusCode == http.StatusBadRequest || strings.HasPrefix(response.Header.Get("Location"), "https:")):
		return "if the server uses TLS, begin " + setting + " with https://"
	case strings.Contains(message, "API port"), isOtherResponse && strings.HasPrefix(response.Header.Get("Content-Type"), "text/html"):
		return setting + " leads to a web page, such as the store's console: use the address of its S3 API"
	}
	return ""
}
