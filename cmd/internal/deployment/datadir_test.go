package deployment

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/internal/loss"
)

const dataDirSetting = "broker: {data-dir: /mnt/data/broker/}\n"

func TestDataDirOnNewMachine(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	generate(t, dir)
	target := filepath.Join(m.Root, "mnt/data/broker")
	m.refuse(edit(t, dir, settingsFile, "broker: {data-dir: /etc}"), "not a broker's")
	m.refuse(edit(t, dir, settingsFile, "broker: {data-dir: /home/data}"), "can't keep data there")
	b := edit(t, dir, settingsFile, dataDirSetting)
	m.refuse(b, "mount the disk first")
	write(t, target+"/identity.json", `{"node_id": "10.0.0.1"}`)
	m.refuse(b, "--take-over")
	must(t, os.RemoveAll(target))
	m.refuse(b, "is on the root file system")
	must(t, os.Mkdir(target, 0o700))
	m.accept(b)
	expect(t, m.accept(b).Warnings)
	m.accept(edit(t, dir, settingsFile, "broker: {data-dir: /mnt/other}"))
	link, _ := os.Readlink(filepath.Join(m.Root, defaultDataDir))
	if link != target || !strings.Contains(m.files()[filepath.Join(m.Root, dataDropIn)], "ReadWritePaths=/mnt/data/broker\n") {
		t.Errorf("the broker uses %q", link)
	}
}

func TestDataDirMovesNoBroker(t *testing.T) {
	dir := t.TempDir()
	first := generate(t, dir)
	b := edit(t, dir, settingsFile, dataDirSetting)
	for name, prepare := range map[string]func(*fakeMachine){
		"restored":       func(m *fakeMachine) { m.addData("broker", "10.0.0.1") },
		"unmounted disk": func(m *fakeMachine) { m.accept(first) },
	} {
		m := newMachine(t)
		prepare(m)
		clear(m.running)
		m.TakeOver = true
		warnings := strings.Join(m.accept(b).Warnings, "\n")
		if link, _ := os.Readlink(filepath.Join(m.Root, defaultDataDir)); link != "" || !strings.Contains(warnings, "keeps its data") {
			t.Errorf("%s: link %q, warnings %q", name, link, warnings)
		}
	}
}

func TestRestoreIntoAnUnusedDataDirIsNotHidden(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	m.accept(generate(t, dir))
	clear(m.running)
	target := filepath.Join(m.Root, "mnt/data/broker")
	write(t, target+"/identity.json", `{"node_id": "10.0.0.1"}`)
	b := edit(t, dir, settingsFile, dataDirSetting)
	m.refuse(b, "--take-over")
	m.TakeOver = true
	m.addData("broker", "10.0.0.1")
	m.refuse(b, "move "+defaultDataDir+" away")
	must(t, os.RemoveAll(filepath.Join(m.Root, defaultDataDir)))
	if warnings := strings.Join(m.accept(b).Warnings, "\n"); !strings.Contains(warnings, "root file system") {
		t.Errorf("the warnings are %q", warnings)
	}
	if link, _ := os.Readlink(filepath.Join(m.Root, defaultDataDir)); link != target {
		t.Errorf("the broker uses %q", link)
	}
}

func TestDataDirStaysWritableAfterARevert(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	generate(t, dir)
	must(t, os.MkdirAll(filepath.Join(m.Root, "mnt/data/broker"), 0o700))
	b := edit(t, dir, settingsFile, dataDirSetting)
	m.accept(b)
	dropIn := filepath.Join(m.Root, dataDropIn)
	want := m.files()[dropIn]
	must(t, os.RemoveAll(filepath.Dir(dropIn)))
	m.runBrokerIn(defaultDataDir)
	result := m.accept(b)
	expect(t, result.Written, dropIn)
	expect(t, result.Warnings)
	if got := m.files()[dropIn]; got != want {
		t.Errorf("the drop-in file has %q, want %q", got, want)
	}
	m.editUnit = func(u *Unit) { u.Writable = append(u.Writable, "/mnt/data/broker") } // systemd has read the drop-in file
	expect(t, m.accept(b).Written)
}

// runBrokerIn makes the broker's process hold the lock of a data directory.
func (m *fakeMachine) runBrokerIn(dir string) {
	name := filepath.Join(m.Root, dir, "LOCK")
	write(m.t, name, "")
	m.dataLock = statDataLock(name)
}

func TestRestartNeedsTheBrokersData(t *testing.T) {
	const want = "the running broker does not use " + defaultDataDir
	m := newMachine(t)
	b := generate(t, t.TempDir())
	m.accept(b)
	m.runBrokerIn("/mnt/data")
	m.refuse(b, want)

	m.Installer.Restart = true
	m.refuse(b, want)
	write(t, filepath.Join(m.Root, defaultDataDir, "LOCK"), "") // a stale copy
	m.refuse(b, want)
	m.SkipStartupCheck = true
	m.refuse(b, "add --accept-loss data-dir")
	m.AcceptLoss = []string{lostDataDir}
	if warnings := m.accept(b).Warnings; !strings.Contains(strings.Join(warnings, "\n"), want) {
		t.Errorf("the warnings are %q", warnings)
	}
}

func TestRestartNeedsWritableData(t *testing.T) {
	m := newMachine(t)
	b := generate(t, t.TempDir())
	m.accept(b)
	m.runBrokerIn(defaultDataDir)
	m.Installer.Restart = true
	m.editUnit = func(u *Unit) { u.Writable = []string{"/tmp"} }
	m.refuse(b, "the unit makes "+defaultDataDir+" read-only")

	m.editUnit = nil
	for _, name := range []string{"journal", "shards"} {
		link := filepath.Join(m.Root, defaultDataDir, name)
		linkTo := func(dir string) {
			must(t, os.MkdirAll(filepath.Join(m.Root, dir), 0o700))
			must(t, os.RemoveAll(link))
			must(t, os.Symlink(filepath.Join(m.Root, dir), link))
		}
		linkTo("/mnt/fast")
		m.refuse(b, "the unit makes /mnt/fast read-only")
		linkTo(stateDir + "/fast")
		m.accept(b)
	}
}

// newRestartingMachine returns a machine that has a bundle, whose next installations restart its servers.
func newRestartingMachine(t *testing.T) (*fakeMachine, Bundle) {
	admin := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(admin.Close)
	m := newMachine(t)
	b := generate(t, t.TempDir())
	m.accept(b)
	m.admin, m.Installer.Restart = admin.Listener.Addr().String(), true
	return m, b
}

// expectNoStart checks that an installation fails, and leaves the broker stopped.
func (m *fakeMachine) expectNoStart(b Bundle, want string) {
	m.t.Helper()
	m.running[brokerUnit] = false
	if _, err := m.Install(m.t.Context(), b); err == nil || !strings.Contains(err.Error(), want) || m.running[brokerUnit] {
		m.t.Errorf("got %v, want %q and a stopped broker", err, want)
	}
}

func TestExitedBrokerStaysStopped(t *testing.T) {
	m, b := newRestartingMachine(t)
	m.addData("broker", "10.0.0.1")
	m.runBrokerIn(defaultDataDir)
	m.failed = brokerUnit
	m.expectNoStart(b, brokerUnit+" is stopped")
}

// The unit is the packaged one again, but the server has not restarted since.
func TestServerUnderAFormerWrapperIsUnchecked(t *testing.T) {
	for _, unit := range []string{brokerUnit, gatewayUnit} {
		m, b := newRestartingMachine(t)
		m.commands[unit] = nil
		m.refuse(b, unit+" still runs under a wrapper")
		m.AcceptLoss = []string{loss.Unchecked}
		m.accept(b)
	}
}

func TestRestartReportsABrokerThatSystemdHasRestarted(t *testing.T) {
	m, b := newRestartingMachine(t)
	m.onReload = func() { m.looping = false; m.runBrokerIn(defaultDataDir) }
	m.looping = true
	if _, err := m.Install(t.Context(), b); err == nil || !strings.Contains(err.Error(), "was restarting by itself") {
		t.Errorf("got %v for a broker without a process", err)
	}
	m.accept(b)

	m.runBrokerIn("/mnt/data") // until the reload, after which it restarts with the changed unit
	m.refuse(b, "the running broker does not use "+defaultDataDir)

	m.looping, m.Installer.Restart = true, false
	if _, err := m.Install(t.Context(), b); err == nil || !strings.Contains(err.Error(), "add --accept-loss unchecked") {
		t.Errorf("got %v without a restart", err)
	}
	m.looping, m.AcceptLoss = true, []string{loss.Unchecked}
	if warnings := m.accept(b).Warnings; !strings.Contains(strings.Join(warnings, "\n"), "was restarting by itself") {
		t.Errorf("the warnings are %q", warnings)
	}
}

func TestOtherErrorsDoNotHideARestartingBroker(t *testing.T) {
	m, b := newRestartingMachine(t)
	m.looping, m.checkErr = true, errors.New("a wrong setting")
	_, err := m.Install(t.Context(), b)
	if !errors.Is(err, m.checkErr) || !strings.Contains(err.Error(), "was restarting by itself") {
		t.Errorf("got %v, want both problems", err)
	}
}
