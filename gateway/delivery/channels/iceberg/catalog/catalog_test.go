package catalog

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"shardstream/internal/foreign"
)

func TestClient(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const tables = "Bearer t0ken /base/v1/a%2Fb/namespaces/n/tables/"
		switch r.Header.Get("Authorization") + " " + r.RequestURI + r.PostFormValue("client_secret") {
		case " /base/v1/oauth/tokenss:3":
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, `{"access_token":"t0ken"}`)
		case "Bearer t0ken /base/v1/config?warehouse=s3%3A%2F%2Fw":
			fmt.Fprint(w, `{"defaults":{"prefix":"other"},"overrides":{"prefix":"a%2Fb","uri":"http://elsewhere"}}`)
		case tables + "there":
			fmt.Fprint(w, `{"metadata":{"table-uuid":"u"}}`)
		case tables + "missing":
			http.Error(w, `{"error":{"type":"NoSuchTableException"}}`, http.StatusNotFound)
		case tables + "moved":
			http.Redirect(w, r, "there", http.StatusFound)
		case tables + "refused":
			http.Error(w, `{"error":{"type":"NotAuthorized","message":"t0ken has\nexpired"}}`, http.StatusUnauthorized)
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	for table, want := range map[string]string{
		"there":   "true <nil>",
		"missing": "false <nil>",
		"proxy":   "false can't load table n.proxy: the catalog responded with 404",
		"moved":   "false can't load table n.moved: the catalog responded with 302", // D9
		"refused": "false can't load table n.refused: the catalog responded with 401 NotAuthorized (secret) has expired; " + checkAccess,
	} {
		c, err := Connect(t.Context(), Config{URL: server.URL + "/base/", Warehouse: "s3://w", Credential: "id:s:3"}, "n", table)
		if err != nil {
			t.Fatal(err)
		}
		loaded, err := c.Load(t.Context())
		if got := fmt.Sprint(loaded != nil, " ", foreign.Reveal(err)); got != want || strings.Contains(fmt.Sprint(err), "has expired") {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
