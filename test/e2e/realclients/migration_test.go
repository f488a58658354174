package realclients

import (
	"fmt"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// migration is an application whose worker is replaced step by step while records are put.
type migration struct {
	*server
	*application
	row     *row
	load    *history.Load
	history leaseHistory
}

func startMigration(t *testing.T, exercised string, components ...string) *migration {
	r := trial(t, "KCL 3 (Java)", "CBOR, HTTP/2 (h2c)", exercised+"; every record processed, one holder per lease, no checkpoint lost")
	for _, component := range components {
		r.needs(t, component)
	}
	r.version = jarVersion(t, "kcl3", "amazon-kinesis-client")
	s := startServer(t)
	proctest.CreateStream(t, s.client(t), "kcl", 8)
	return &migration{s, newApplication(), r, startLoad(t, s.client(t), "kcl"), leaseHistory{calls: map[string][]leaseCall{}}}
}

// deploy starts a worker, and stops the previous worker when both process records.
func (m *migration) deploy(t *testing.T, worker string, argv []string) {
	t.Helper()
	env := clientEnv("AWS_ACCESS_KEY_ID="+workerKey, "ENDPOINT="+m.endpoint, "DYNAMODB="+m.history.proxy(t, worker, m.endpoint), "STREAM=kcl", "RETRIEVAL=polling", "APPLICATION="+m.name, "WORKER="+worker)
	m.workers[worker] = launch(t, worker, env, func(line string) { m.recordEvent(worker, line) }, argv...)
	m.awaitProgress(t)
	for name, p := range m.workers {
		if name != worker {
			p.finish(t)
			delete(m.workers, name)
		}
	}
}

// awaitState returns the item of a table that has a value, as soon as the item exists.
func (m *migration) awaitState(t *testing.T, table, attribute, value string) (item attributes) {
	t.Helper()
	proctest.Eventually(t, func() error {
		for _, item = range m.items(t, table) {
			if item.text(attribute) == value {
				return nil
			}
		}
		return fmt.Errorf("no item of %s has %s = %s", table, attribute, value)
	})
	return item
}

func (m *migration) check(t *testing.T) {
	t.Helper()
	m.awaitProgress(t)
	m.checkAll(t, m.row, m.client(t), "kcl", m.load)
	m.history.check(t)
}

func TestMigrationFromKCL2(t *testing.T) {
	m := startMigration(t, "a rolling update from KCL 2 in three phases", "kcl2", "kcl3")
	m.deploy(t, "kcl2", proctest.Java("kcl2", "Worker"))
	m.deploy(t, "phase1", proctest.Java("kcl3", "Worker", "-DclientVersion=COMPATIBLE_WITH_2X_PHASE1"))
	m.deploy(t, "phase2", proctest.Java("kcl3", "Worker", "-DclientVersion=COMPATIBLE_WITH_2X"))
	state := m.awaitState(t, m.name, "cv", "CLIENT_VERSION_UPGRADE_FROM_2X")
	state["cv"]["S"] = "CLIENT_VERSION_3X_WITH_ROLLBACK" // the KCL would take this step after ten minutes
	m.call(t, "PutItem", map[string]any{"TableName": m.name, "Item": state}, nil)
	m.deploy(t, "phase3", proctest.Java("kcl3", "Worker"))
	m.awaitState(t, m.name, "cv", "CLIENT_VERSION_3X")
	m.check(t)
}

// TestMigrationToOneTable covers the KCL's only two calls of TransactWriteItems.
func TestMigrationToOneTable(t *testing.T) {
	m := startMigration(t, "a rolling update from the three tables of KCL 3.4 to one table", "kcl3")
	const status = "TABLE_MIGRATION_STATUS_"
	old := m.name + "-CoordinatorState"
	// The KCL stays in these states for an hour and for a day. skip sets their start to 1970.
	skip := func(name string) {
		state := m.awaitState(t, old, "tm", status+name)
		state["mts"]["N"] = "1"
		m.call(t, "PutItem", map[string]any{"TableName": old, "Item": state}, nil)
	}
	argv := proctest.Java("kcl3", "Worker")
	classPath := &argv[len(argv)-2]
	*classPath = proctest.Repository("test/clients/java/kcl3/target/previous/*") + ":" + *classPath
	m.deploy(t, "kcl3.4", argv)
	m.deploy(t, "phase1", proctest.Java("kcl3", "Worker"))
	skip("INIT")
	m.awaitState(t, old, "tm", status+"DEPLOYED")
	m.deploy(t, "phase2", proctest.Java("kcl3", "Worker", "-DoneTable=true"))
	skip("PENDING")
	m.awaitState(t, m.name, "leaseKey", "Migration3.0") // from the first transaction
	m.awaitState(t, m.name, "tm", status+"COMPLETE")    // from the second transaction
	m.awaitState(t, m.name, "leaseKey", "Leader")
	m.check(t)
}
