//go:build linux

package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

// Version 1 of the events adds a field, version 2 adds a nested field, and version 3 needs a wider type.
const lastVersion = 3

func eventSchema(version int) []byte {
	campaign, floor, limit := "", "", `,"maximum":2147483647`
	if version >= 1 {
		campaign = `"campaign":{"type":"string"},`
	}
	if version >= 2 {
		floor = `"floor":{"type":"integer"},`
	}
	if version >= 3 {
		limit = ""
	}
	return fmt.Appendf(nil, `{"required":["id"],"properties":{%s"id":{"type":"integer"},"version":{"type":"integer"},
		"shop":{"properties":{%s"name":{"type":"string"}}},"amount":{"type":"integer"%s},"at":{"type":"string","format":"date-time"}}}`, campaign, floor, limit)
}

func versionedEvent(id, version int) []byte {
	if isBad(id) {
		return event(id)
	}
	shop := map[string]any{"name": fmt.Sprint("s", id)}
	fields := map[string]any{"id": id, "version": version, "shop": shop, "amount": id, "at": "2026-01-01T00:00:00Z"}
	if version >= 1 {
		fields["campaign"] = fmt.Sprint("c", id)
	}
	if version >= 2 {
		shop["floor"] = id % 7
	}
	if version >= 3 {
		fields["amount"] = id + 1<<32
	}
	data, _ := json.Marshal(fields)
	return data
}

func idOfVersioned(t *testing.T, data []byte) int {
	var e struct{ ID int }
	if json.Unmarshal(data, &e) != nil {
		return idOf(t, data)
	}
	return e.ID
}

// TestLakeSchemaEvolution updates a table's schema three times under load. Each time, the gateways are killed while
// one of them changes the table, a gateway is killed during a delivery, and the stream is resharded.
func TestLakeSchemaEvolution(t *testing.T) {
	seed, perVersion := proctest.Seed(t), min(proctest.Count(t, "SHARDSTREAM_RECORDS", 200_000), 1_000_000)/(lastVersion+1)
	schemas := t.TempDir()
	must(t, os.Mkdir(filepath.Join(schemas, "test"), 0o700))
	saveSchema := func(version int) {
		must(t, os.WriteFile(filepath.Join(schemas, "test", "events.json"), eventSchema(version), 0o600))
	}
	saveSchema(0)
	l := startLakeLab(t, seed, schemas)
	clients := []*kinesis.Client{proctest.Client(l.Endpoint(0), l.HTTP(15*time.Second)), proctest.Client(l.Endpoint(1), l.HTTP(15*time.Second))}
	proctest.CreateStream(t, clients[0], stream, 4)
	l.channel(t, "create", "table", stream, "--bucket", "lake", "--freshness", "1s", "--table", "lake.events", "--schema", "test/events", "--partition-column", "at")

	var produced atomic.Int64 // the version of new events
	w := &eventWriter{clients: clients, encode: func(id int) []byte { return versionedEvent(id, int(produced.Load())) }}
	defer w.start(t.Context())()
	faults := slices.DeleteFunc(l.faults(t, rand.New(rand.NewPCG(seed, 0))), func(f lakeFault) bool {
		return f.name != "a gateway is killed during an upload" && f.name != "the stream is resharded"
	})
	w.allowed.Store(int64(perVersion))
	w.awaitAcknowledged(t, perVersion)
	proctest.Eventually(t, func() error {
		if status := l.channel(t, "status", "table"); !strings.Contains(status, "snapshot") {
			return fmt.Errorf("the table has no rows yet: %s", status)
		}
		return nil
	})
	for version := 1; version <= lastVersion; version++ {
		w.allowed.Store(w.count.Load() + int64(perVersion))
		saveSchema(version)
		l.killGatewaysDuringUpdate(t)
		l.channel(t, "update", "table", "--schema", "test/events")
		produced.Store(int64(version))
		target := int(w.count.Load()) + perVersion
		w.allowed.Store(int64(target))
		for _, f := range faults {
			f.begin()()
		}
		w.awaitAcknowledged(t, target)
	}
	want := readEvents(t, proctest.Client(l.Endpoint(0), l.HTTP(proctest.MaxWait)), w.stop(), idOfVersioned)
	status := l.channel(t, "status", "table", "--wait", "--accept-loss", fmt.Sprint(len(want.bad)))
	if t.Log(status); !strings.Contains(status, fmt.Sprint("test/events, version ", lastVersion+1)) || strings.Contains(status, "dropped") {
		t.Error("the status should show the last version, and no dropped fields")
	}
	want.checkTable(t, "read_evolved_table.py", l.catalog.URL, l.s3.URL)
	want.checkDeadLetters(t, filepath.Join(l.s3.Dir, "lake", "kinesis-channel", "errors", "table"))

	rows, sum := flatten(want.good), 0
	for _, id := range rows {
		sum += id
	}
	got := lake.Spark(t, l.s3, map[string]string{"apache": l.catalog.URL}, []string{
		`SELECT count(*), count(DISTINCT id), sum(id), count(DISTINCT version), count_if(
			campaign <=> if(version >= 1, concat('c', id), NULL) AND shop.name = concat('s', id) AND
			shop.floor <=> if(version >= 2, id % 7, NULL) AND amount = id + if(version >= 3, 4294967296, 0)) FROM apache.lake.events`,
	})[0]
	if want := fmt.Sprintf("[[%d,%[1]d,%d,%d,%[1]d]]", len(rows), sum, lastVersion+1); got != want {
		t.Errorf("Spark: got %s, want %s", got, want)
	}
	t.Log("Spark's rows, ids, their sum, versions and correct rows:", got)
}

// killGatewaysDuringUpdate starts an update of the schema, and restarts all gateways when the new schema is on its way to the catalog.
func (l *lakeLab) killGatewaysDuringUpdate(t *testing.T) {
	sent, catalog := make(chan struct{}), l.proxies[1]
	report := sync.OnceFunc(func() { close(sent) })
	catalog.Break(func(r *http.Request) lake.Fault {
		body, _ := io.ReadAll(r.Body)
		if !bytes.Contains(body, []byte("add-schema")) {
			return lake.None
		}
		report()
		return lake.Late
	})
	var updating sync.WaitGroup
	defer updating.Wait()
	updating.Go(func() {
		out, err := l.Run(t.Context(), "channel", "update", "table", "--schema", "test/events", "--endpoint", l.Endpoint(0))
		t.Log("the interrupted update:", strings.TrimSpace(out), err)
	})
	select {
	case <-sent:
	case <-time.After(proctest.MaxWait):
		t.Fatal("no gateway changes the table's schema")
	}
	for _, g := range l.Gateways {
		g.Kill()
	}
	catalog.Break(nil)
	for _, g := range l.Gateways {
		must(t, g.Start())
		must(t, g.Ready(t.Context()))
	}
}
