package kubernetes

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestDisownReplicasKeepsOtherOwners(t *testing.T) {
	const (
		status        = `{"manager":"kube-controller-manager","fieldsV1":{"f:status":{"f:replicas":{}}}}`
		helm          = `{"manager":"helm","fieldsV1":{"f:spec":{"f:replicas":{},"f:selector":{}}}}`
		helmOverruled = `{"manager":"helm","fieldsV1":{"f:spec":{"f:selector":{}}}}`
		kubectl       = `{"manager":"kubectl","subresource":"scale","fieldsV1":{"f:spec":{"f:replicas":{}}}}`
	)
	removal := func(i int, manager, field string) string {
		return fmt.Sprintf(`{"op":"test","path":"/metadata/managedFields/%d/manager","value":%q},`+
			`{"op":"remove","path":"/metadata/managedFields/%[1]d/fieldsV1/%[3]s"}`, i, manager, field)
	}
	for _, tt := range []struct{ managers, patch string }{
		{helmOverruled + "," + status, ""},
		{helm + "," + status, "[" + removal(0, "helm", "f:spec/f:replicas") + "]"},
		{helmOverruled + "," + kubectl, "[" + removal(1, "kubectl", "f:spec") + "]"},
	} {
		patches := make(chan string, 1)
		server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPatch && r.Header.Get("Content-Type") == "application/json-patch+json" {
				body, _ := io.ReadAll(r.Body)
				patches <- string(body)
			}
			fmt.Fprintf(w, `{"metadata":{"managedFields":[%s]},"spec":{"replicas":5}}`, tt.managers)
		}))
		c := &Client{server: "http://kubernetes.test", token: func() ([]byte, error) { return nil, nil }, http: server.Client()}
		err := c.DisownReplicas(t.Context(), "statefulsets/s")
		close(patches)
		if patch := <-patches; err != nil || patch != tt.patch {
			t.Errorf("%s: got %s, %v, want %s", tt.managers, patch, err, tt.patch)
		}
	}
}
