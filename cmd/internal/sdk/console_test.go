package sdk

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/loss"
)

func TestGatewaysRefusalOfALossNamesTheFlag(t *testing.T) {
	gateway := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
		_, _ = io.WriteString(w, `{"code":"LossNotAccepted","message":"for HTTP clients","losses":[{"name":"7","cause":"7 records have no copy"}]}`)
	}))
	client := clientOf(gateway, func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("key", "secret", "")
	})

	err := CallConsole(t.Context(), client, http.MethodPost, "streams/orders/mirror", nil, nil)
	const want = "7 records have no copy. Nothing was changed. To proceed anyway, add --accept-loss 7"
	if _, isLoss := errors.AsType[*loss.Error](err); !isLoss || err.Error() != want {
		t.Errorf("got %v, want a *loss.Error that says %q", err, want)
	}
}
