package realclients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// TestTutorialKCL runs the Java program of docs/start/tutorial.md. It must print the stream's records, and
// leave a checkpoint at the last one.
func TestTutorialKCL(t *testing.T) {
	r := trial(t, "KCL 3 (Java)", "CBOR, HTTP/2 (h2c)", "the tutorial's program; every record processed and checkpointed")
	r.needs(t, "kcl3")
	r.version = jarVersion(t, "kcl3", "amazon-kinesis-client")
	page, err := os.ReadFile(proctest.Repository("docs", "start/tutorial.md"))
	must(t, err)
	if !strings.Contains(string(page), "amazon-kinesis-client</artifactId> <version>"+r.version+"<") {
		t.Errorf("the tutorial's pom.xml does not name the tested KCL, %s", r.version)
	}
	listing := regexp.MustCompile("(?s)```java\n(.*?)```").FindStringSubmatch(string(page))
	if listing == nil {
		t.Fatal("the tutorial has no Java program")
	}

	s := startServer(t)
	source := filepath.Join(t.TempDir(), "Billing.java")
	must(t, os.WriteFile(source, []byte(strings.ReplaceAll(listing[1], "http://127.0.0.1:4567", s.endpoint)), 0o600))
	c := s.client(t)
	proctest.CreateStream(t, c, "orders", 1)
	want := []string{"ada tea", "ada cake", "bob coffee"}
	var last string
	for _, line := range want {
		key, data, _ := strings.Cut(line, " ")
		out, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: &key, Data: []byte(data)})
		must(t, err)
		last = *out.SequenceNumber
	}

	var mu sync.Mutex
	var printed []string
	p := launch(t, "java", clientEnv(), func(line string) {
		mu.Lock()
		defer mu.Unlock()
		if !slices.Contains(printed, line) { // a worker that loses its lease repeats records
			printed = append(printed, line)
		}
	}, proctest.Java("kcl3", source)...)
	proctest.Eventually(t, func() error {
		must(t, p.Err())
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(printed, want) {
			return fmt.Errorf("the program printed %q, want %q", printed, want)
		}
		return nil
	})
	proctest.Eventually(t, func() error {
		if !slices.ContainsFunc(s.items(t, "billing"), func(lease attributes) bool { return lease.checkpoint() == last }) {
			return fmt.Errorf("no lease has the checkpoint %s", last)
		}
		return nil
	})
}
