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
	m.dataLock = statDataLock(name, dir)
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
	m.editUnit = func(u *Unit) { u.Customized = true }
	m.refuse(b, want)
	m.SkipStartupCheck = true
	m.refuse(b, "add --accept-loss data-dir")
	m.AcceptLoss = []string{lostDataDir}
	if warnings := m.accept(b).Warnings; !strings.Contains(strings.Join(warnings, "\n"), want) {
		t.Errorf("the warnings are %q", warnings)
	}

	m.Installer.Restart, m.AcceptLoss = false, nil
	m.editUnit = func(u *Unit) { u.DataDirUnknown = true }
	expect(t, m.accept(b).Warnings)
}

func TestRestartFollowsBindMounts(t *testing.T) {
	m := newMachine(t)
	b := generate(t, t.TempDir())
	m.accept(b)
	m.Installer.Restart = true
	bind := func(entries string) {
		binds := parseUnit(brokerService, "ExecStart={ argv[]=shardstream broker ; }\nBindPaths="+entries).Binds
		m.editUnit = func(u *Unit) { u.Binds = binds }
	}

	m.runBrokerIn(defaultDataDir)
	bind("/mnt/empty:" + defaultDataDir + ":rbind")
	m.refuse(b, "the running broker does not use /mnt/empty")
	bind("-/mnt/missing:" + defaultDataDir + ":rbind")
	m.accept(b)

	m.runBrokerIn("/mnt/data/broker")
	for _, entries := range []string{
		"/mnt/data:" + stateDir + ":rbind",
		"/a:/b:rbind -/mnt/data/broker:" + defaultDataDir + ":rbind /mnt/empty:" + stateDir + ":rbind",
	} {
		bind(entries)
		m.accept(b)
	}

	link := filepath.Join(m.Root, defaultDataDir)
	must(t, os.RemoveAll(link))
	must(t, os.Symlink(filepath.Join(m.Root, "/mnt/data/broker"), link))
	for _, target := range []string{stateDir, "/mnt/data"} { // hides the link, or its target
		bind("/mnt/empty:" + target + ":rbind")
		m.refuse(b, "the running broker does not use /mnt/empty/broker")
	}
	bind(stateDir + ":" + stateDir + ":rbind /mnt/empty:/mnt/data:rbind")
	m.refuse(b, "the running broker does not use /mnt/empty/broker")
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

// failRestart makes an installation in which the broker exits for a wrong setting, and then corrects that setting.
func (m *fakeMachine) failRestart(b Bundle) {
	m.t.Helper()
	m.upgraded[brokerUnit], m.startErr = true, errExited(brokerUnit)
	if _, err := m.Install(m.t.Context(), b); !errors.Is(err, m.startErr) {
		m.t.Fatalf("got %v, want %v", err, m.startErr)
	}
	m.failed, m.startErr = brokerUnit, nil
}

// expectNoStart checks that an installation fails, and leaves the broker stopped.
func (m *fakeMachine) expectNoStart(b Bundle, want string) {
	m.t.Helper()
	m.running[brokerUnit] = false
	if _, err := m.Install(m.t.Context(), b); err == nil || !strings.Contains(err.Error(), want) || m.running[brokerUnit] {
		m.t.Errorf("got %v, want %q and a stopped broker", err, want)
	}
}

func TestExitedBrokerStartsOnlyWithItsData(t *testing.T) {
	m, b := newRestartingMachine(t)
	m.runBrokerIn(defaultDataDir)
	m.failRestart(b)
	m.expectNoStart(b, defaultDataDir+" has no broker's data")

	m.addData("broker", "10.0.0.1")
	m.editUnit = func(u *Unit) { u.Binds = []Bind{{Source: "/mnt/empty", Target: defaultDataDir}} }
	m.expectNoStart(b, "/mnt/empty has no broker's data")
	m.editUnit = func(u *Unit) { u.DataDirUnknown = true }
	m.expectNoStart(b, "hides its data directory")
	m.noReport = true
	m.editUnit = func(u *Unit) { u.Args = []string{"broker", "--data-dir=/mnt/own"} }
	m.expectNoStart(b, "/mnt/own has no broker's data")
	m.editUnit = func(u *Unit) { u.Args = []string{"broker"} }
	m.expectNoStart(b, "hides its data directory")

	m.noReport, m.editUnit = false, nil
	m.failRestart(b) // a second wrong setting
	expect(t, m.accept(b).Restarted, brokerUnit)
}

func TestExitedBrokerDoesNotStartOnAnOldCopy(t *testing.T) {
	m, b := newRestartingMachine(t)
	m.addData("broker", "10.0.0.1")
	m.addData("old", "10.0.0.1")
	m.runBrokerIn(stateDir + "/old")
	m.runBrokerIn(defaultDataDir)
	m.failRestart(b)
	m.editUnit = func(u *Unit) { u.Binds = []Bind{{Source: stateDir + "/old", Target: defaultDataDir}} }
	m.expectNoStart(b, stateDir+"/old is not the data directory that it had")

	m.editUnit = nil
	write(t, filepath.Join(m.Root, defaultDataDir, "journal/END"), "an earlier frame")
	m.expectNoStart(b, "the journal in "+defaultDataDir+" has changed")

	// A start by hand may have used any directory.
	must(t, m.Start(t.Context(), brokerUnit))
	m.expectNoStart(b, defaultDataDir+" may be an old copy")

	m.AcceptLoss = []string{loss.Unchecked}
	result := m.accept(b)
	expect(t, result.Restarted, brokerUnit)
	if !strings.Contains(strings.Join(result.Warnings, "\n"), "may be an old copy") {
		t.Errorf("the warnings are %q", result.Warnings)
	}
}

func TestBrokerThatExitedOutsideAnInstallationStaysStopped(t *testing.T) {
	m, b := newRestartingMachine(t)
	m.addData("broker", "10.0.0.1")
	m.runBrokerIn(defaultDataDir)
	m.failed = brokerUnit
	m.expectNoStart(b, defaultDataDir+" may be an old copy")
}

func TestRestartReportsThatAWrapperChangedTheDataDirectory(t *testing.T) {
	const want = "restarted with another data directory"
	m, b := newRestartingMachine(t)
	m.editUnit = func(u *Unit) { u.DataDirUnknown = true }
	m.runBrokerIn("/mnt/data")

	m.upgraded[brokerUnit] = true
	expect(t, m.accept(b).Warnings)

	m.upgraded[brokerUnit], m.nextDir = true, "/mnt/empty"
	for range 2 {
		if _, err := m.Install(t.Context(), b); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	m.upgraded[brokerUnit], m.nextDir = true, "/mnt/data"
	expect(t, m.accept(b).Warnings)

	m.upgraded[brokerUnit], m.nextDir, m.AcceptLoss = true, "/mnt/moved", []string{lostDataDir}
	if warnings := m.accept(b).Warnings; !strings.Contains(strings.Join(warnings, "\n"), want) {
		t.Errorf("the warnings are %q", warnings)
	}
	m.AcceptLoss = nil
	expect(t, m.accept(b).Warnings)
}

func TestFailedRestartDoesNotOutliveARecoveryByHand(t *testing.T) {
	m, b := newRestartingMachine(t)
	wrap := func(u *Unit) { u.DataDirUnknown = true }
	m.runBrokerIn(defaultDataDir)
	m.editUnit, m.upgraded[brokerUnit], m.startErr = wrap, true, errExited(brokerUnit)
	if _, err := m.Install(t.Context(), b); err == nil {
		t.Fatal("the failed restart went unnoticed")
	}
	m.running[brokerUnit], m.startErr = true, nil

	m.runBrokerIn("/mnt/moved")
	m.editUnit = nil // leads to the old copy
	m.refuse(b, "the running broker does not use "+defaultDataDir)

	m.runBrokerIn(defaultDataDir)
	m.editUnit, m.Installer.Restart = wrap, false
	m.accept(b)
	m.runBrokerIn("/mnt/moved")
	m.Installer.Restart = true
	expect(t, m.accept(b).Warnings)
}

func TestRestartRefusesABrokerThatItCannotSee(t *testing.T) {
	const want = "can't see which data directory"
	m, b := newRestartingMachine(t)
	m.editUnit = func(u *Unit) { u.DataDirUnknown = true }
	m.upgraded[brokerUnit] = true
	if result, err := m.Install(t.Context(), b); err == nil || !strings.Contains(err.Error(), want) || len(result.Restarted) > 0 {
		t.Errorf("got %v and the restarts %v, want %q and none", err, result.Restarted, want)
	}

	m.upgraded[brokerUnit], m.AcceptLoss = true, []string{loss.Unchecked}
	result := m.accept(b)
	expect(t, result.Restarted, brokerUnit)
	if !strings.Contains(strings.Join(result.Warnings, "\n"), want) {
		t.Errorf("the warnings are %q", result.Warnings)
	}
}

func TestRestartAfterAnInstallationThatWasFinishedByHand(t *testing.T) {
	const refusal = "may have run since the first installation failed"
	for name, c := range map[string]struct {
		prepare func(*fakeMachine, Bundle)
		want    string
	}{
		"exited":       {func(m *fakeMachine, _ Bundle) { clear(m.running); m.failed = brokerUnit }, refusal},
		"stopped":      {func(m *fakeMachine, _ Bundle) { clear(m.running); m.failed = "" }, refusal},
		"failed again": {func(m *fakeMachine, b Bundle) { clear(m.running); m.failRestart(b) }, refusal},
		"running":      {func(m *fakeMachine, _ Bundle) { m.upgraded[brokerUnit] = true }, "was not restarted: run this command again"},
	} {
		m := newMachine(t)
		b := generate(t, t.TempDir())
		m.failRestart(b)
		for _, s := range services {
			must(t, m.Start(t.Context(), s.unitName()))
		}
		c.prepare(m, b)
		m.Installer.Restart = true
		if _, err := m.Install(t.Context(), b); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestFailedFirstInstallationCanBeRepeatedWithRestart(t *testing.T) {
	m := newMachine(t)
	b := generate(t, t.TempDir())
	m.Installer.Restart, m.failed = true, brokerUnit // the package's example settings have failed too
	m.failRestart(b)
	m.failRestart(b)
	expect(t, m.accept(b).Started, brokerUnit, gatewayUnit)
}

func TestRestartReportsThatAWrapperHasDetachedTheBroker(t *testing.T) {
	m, b := newRestartingMachine(t)
	m.editUnit = func(u *Unit) { u.DataDirUnknown = true }
	m.runBrokerIn(defaultDataDir)
	m.detaches = true
	for _, want := range []string{"since its restart", "was not restarted"} {
		m.upgraded[brokerUnit] = true
		if _, err := m.Install(t.Context(), b); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	m.AcceptLoss = []string{loss.Unchecked}
	m.accept(b)
	m.AcceptLoss = nil
	expect(t, m.accept(b).Warnings)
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

func TestFailedFirstInstallationMayHaveLeftData(t *testing.T) {
	for name, prepare := range map[string]func(*fakeMachine){
		"systemd restarts the broker": func(m *fakeMachine) {
			m.editUnit = func(u *Unit) { u.Running = m.starts[brokerUnit] > 0 }
		},
		"take-over": func(m *fakeMachine) { m.addData("broker", "10.0.0.1"); m.TakeOver = true },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			b := generate(t, t.TempDir())
			prepare(m)
			m.failRestart(b)
			m.editUnit, m.TakeOver, m.Installer.Restart = nil, false, true
			m.expectNoStart(b, "may have run since the first installation failed")
		})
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
