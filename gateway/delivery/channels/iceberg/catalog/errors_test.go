package catalog

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"shardstream/internal/foreign"
)

func TestErrorsNameCauseAndCure(t *testing.T) {
	oauth := Config{Credential: "id:s3cret/"}
	for _, c := range []struct {
		cfg        Config
		status     int
		body, want string
		lasting    bool
	}{
		{oauth, 400, `{"error":"invalid_scope","error_description":"No such scope"}`, "the token endpoint responded with 400 invalid_scope No such scope; " + checkGrant, true},
		{oauth, 401, `{"error":"invalid_client","error_description":"s3cret/ or s3cret%2F"}`, "invalid_client (secret) or (secret); check catalog.credential", true},
		{oauth, 404, `<html>`, "404; " + checkGrant, true},
		{oauth, 200, `{}`, "with an access_token; " + checkGrant, true},
		{Config{Credential: "id:s", TokenURL: "http://user:s3cret@[host"}, 200, ``, "token: the token endpoint's URL is invalid; check", true},
		{oauth, 503, `{"error":"temporarily_unavailable"}`, "503 temporarily_unavailable", false},
		{oauth, 429, ``, "429", false},
		{Config{}, 401, ``, "the catalog responded with 401; " + checkAccess, true},
		{Config{Token: "old"}, 419, ``, "419; " + checkAccess, true},
		{Config{Token: "weak"}, 403, `{"error":{"type":"Forbidden","message":"needs X"}}`, "403 Forbidden needs X; " + checkAccess, true},
		{Config{}, 404, ``, "404; check catalog.url", true},
		{Config{}, 200, `<html>`, "other than the expected JSON; check catalog.url", true},
		{Config{Warehouse: "w"}, 500, `{"error":{"message":"Warehouse 'w' is not known"}}`, "is not known; " + checkAddress, true},
		{Config{Warehouse: "w"}, 404, `{"error":{"type":"NoSuchWarehouseException"}}`, "NoSuchWarehouseException; " + checkAddress, true},
		{Config{}, 500, `{"error":{"message":"the database is down"}}`, "500 the database is down", false},
	} {
		c.cfg.URL = serve(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, c.body, c.status) })
		if _, err := Connect(t.Context(), c.cfg, "n", "t"); err == nil || !strings.Contains(foreign.Reveal(err), c.want) || IsPermanent(err) != c.lasting {
			t.Errorf("got %v (lasting: %v), want %s (%v)", err, IsPermanent(err), c.want, c.lasting)
		}
	}
}

func TestUnknownAuthorityIsLasting(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	if _, err := Connect(t.Context(), Config{URL: server.URL}, "n", "t"); !IsPermanent(err) || !strings.Contains(err.Error(), "SSL_CERT_FILE") {
		t.Error(err)
	}
}
