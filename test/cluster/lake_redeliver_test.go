package cluster

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/lake"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

// TestLakeRedelivery makes rows of records whose ids did not fit their column (D12). The command and the
// server die after the first commit of the redelivery, and then two commands run at once.
func TestLakeRedelivery(t *testing.T) {
	s3 := lake.StartS3(t, "lake")
	catalog := lake.StartCatalog(t, s3)
	proxy, arm, committed := holdFirstCommit(t, catalog.URL)
	useLakeKeys(t)
	schemas := t.TempDir()
	must(t, os.Mkdir(filepath.Join(schemas, "test"), 0o700))
	for name, limit := range map[string]string{"int": `,"maximum":2147483647`, "long": ""} {
		text := `{"type":"object","properties":{"id":{"type":"integer"` + limit + `},"at":{"type":"string","format":"date-time"}}}`
		must(t, os.WriteFile(filepath.Join(schemas, "test", name+".json"), []byte(text), 0o600))
	}
	n := startLakeNode(t, t.TempDir(), 4, "--delivery-endpoint", s3.URL, "--iceberg-catalog", proxy, "--schemas", schemas)
	n.run(t, "channel", "create", "c", stream, "--bucket", "lake", "--freshness", "1s", "--table", "lake.events", "--schema", "test/int", "--partition-column", "at")

	var ids []int
	row := func(base int) string {
		id := base + len(ids)
		ids = append(ids, id)
		return fmt.Sprintf(`{"id":%d,"at":"2026-01-01T0%d:00:00Z"}`, id, id%3)
	}
	const rounds, tooLarge = 100, 1 << 40
	for i := range rounds {
		for _, data := range []string{row(0), row(tooLarge), row(tooLarge) + "\n" + row(0), pack.Aggregate("k="+row(0), "k="+row(tooLarge), "k="+row(0))} {
			_, err := n.sdk.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new(fmt.Sprint(i)), Data: []byte(data)})
			must(t, err)
		}
	}
	n.run(t, "channel", "status", "c", "--wait", "--accept-loss", fmt.Sprint(3*rounds))
	redeliver := []string{"channel", "redeliver", "c", "--endpoint", n.endpoint}
	if _, errs, status := proctest.Command(program, nil, redeliver...); status != 1 || !strings.Contains(errs, `300 failed again (field "id"`) {
		t.Fatalf("a redelivery with the old schema: status %d, %s", status, errs)
	}
	n.run(t, "channel", "update", "c", "--schema", "test/long")

	arm()
	interrupted := exec.Command(program, redeliver...)
	must(t, interrupted.Start())
	<-committed
	must(t, interrupted.Process.Kill())
	_ = interrupted.Wait()
	n.Kill(t)
	n.StartAndWait(t)

	var both sync.WaitGroup
	for range 2 {
		both.Go(func() {
			if out, errs, status := proctest.Command(program, nil, redeliver...); status != 0 {
				t.Errorf("status %d: %s%s", status, out, errs)
			}
		})
	}
	both.Wait()
	if out := n.run(t, "channel", "status", "c", "--wait"); !strings.Contains(out, fmt.Sprint(len(ids), " records")) || strings.Contains(out, "PROBLEM") {
		t.Errorf("want %d records and no problem:\n%s", len(ids), out)
	}
	events{good: map[int][]int{0: ids}}.checkTable(t, "read_table.py", catalog.URL, s3.URL)
}

// holdFirstCommit starts a proxy that passes the first commit after arm to the catalog, closes committed, and never responds to it.
func holdFirstCommit(t *testing.T, catalog string) (address string, arm func(), committed <-chan struct{}) {
	target, err := url.Parse(catalog)
	must(t, err)
	forward, applied := httputil.NewSingleHostReverseProxy(target), make(chan struct{})
	var armed atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if !bytes.Contains(body, []byte("add-snapshot")) || !armed.CompareAndSwap(true, false) {
			forward.ServeHTTP(w, r)
			return
		}
		forward.ServeHTTP(httptest.NewRecorder(), r)
		close(applied)
		<-r.Context().Done()
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL, func() { armed.Store(true) }, applied
}
