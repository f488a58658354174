package mirror

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
)

// fixedResponse is an HTTP client that responds to each request with the same JSON.
type fixedResponse struct{ body any }

func (f fixedResponse) Do(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(f.body)
	return w.Result(), err
}

func TestDrillFailsIfTheComparisonIsLate(t *testing.T) {
	const startMs = 1000
	for name, c := range map[string]struct {
		comparedMs  int64
		coversRole  bool
		timeout     time.Duration
		late, fails bool
	}{
		"in time":            {startMs, true, time.Minute, false, false},
		"late":               {startMs - 1, true, time.Minute, true, true},
		"late single mirror": {startMs - 1, false, time.Minute, true, false},
		"short timeout":      {startMs - 1, true, time.Second, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			list := func(comparedMs int64) []*mirrorcheck.Mirror {
				m := &mirrorcheck.Mirror{Stream: "orders", State: mirrorcheck.MirrorCopying, NowMs: startMs, ComparedMs: &comparedMs, CoversRole: c.coversRole}
				return []*mirrorcheck.Mirror{m}
			}
			client := kinesis.New(kinesis.Options{
				BaseEndpoint: new("http://127.0.0.1"), HTTPClient: fixedResponse{map[string]any{"mirrors": list(c.comparedMs)}},
				Credentials: credentials.NewStaticCredentialsProvider("key", "secret", ""),
			})
			var cmd promoteCmd
			cmd.Timeout, cmd.AcceptLoss = c.timeout, []string{"unchecked"}
			if err := cmd.drillMirrors(&cli.Env{Ctx: t.Context(), Stdout: io.Discard, Stderr: io.Discard}, client, list(0)); err != nil {
				t.Errorf("%s, with --accept-loss: %v", name, err)
			}
			cmd.AcceptLoss = nil
			var out strings.Builder
			err := cmd.drillMirrors(&cli.Env{Ctx: t.Context(), Stdout: &out, Stderr: io.Discard}, client, list(0))
			if (err != nil) != c.fails || strings.Contains(out.String(), "not finished in time") != c.late {
				t.Errorf("%s: got %v and:\n%s", name, err, &out)
			}
		})
	}
}
