package deployment

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

// fakeMachine has the address 10.0.0.1, and the package.
type fakeMachine struct {
	Installer
	t         *testing.T
	running   map[string]bool
	startErr  error
	checkErr  error
	commands  map[string]*Command // of the units' processes
	variables []string            // of a drop-in file of the gateway
	failed    string              // the unit that has exited for a wrong setting
	upgraded  map[string]bool
	admin     string
	dataLock  *DataLock
	editUnit  func(*Unit)
	starts    map[string]int
	looping   bool   // the broker keeps exiting, and has no process at the moment
	onReload  func() // what systemd does after a reload
}

func newMachine(t *testing.T) *fakeMachine {
	m := &fakeMachine{t: t, running: make(map[string]bool), upgraded: make(map[string]bool), starts: make(map[string]int)}
	m.commands = make(map[string]*Command)
	m.Installer = Installer{System: m, Root: t.TempDir(), Timeout: time.Minute, Progress: func(string) {}}
	must(t, os.MkdirAll(filepath.Join(m.Root, "etc/systemd/system"), 0o755))
	for name, text := range packaged {
		write(t, m.path(name), text)
	}
	return m
}

func (m *fakeMachine) CheckAddress(_ context.Context, host string) error {
	if host != "10.0.0.1" {
		return errors.New("it is elsewhere")
	}
	return nil
}

func (m *fakeMachine) LookupUser(string) (Account, error) {
	return Account{UID: os.Getuid(), GID: os.Getgid()}, nil
}

func (m *fakeMachine) Unit(_ context.Context, s service) (Unit, error) {
	u := Unit{Writable: []string{stateDir}}
	if s == gatewayService {
		u.Environment = m.variables
	}
	u.Running, u.WrongSetting = m.running[s.unitName()], m.failed == s.unitName()
	u.InvocationID = strconv.Itoa(m.starts[s.unitName()])
	if m.editUnit != nil {
		m.editUnit(&u)
	}
	return u, nil
}

// startTime is when all fake processes have started. A start moves the service's files to that time.
var startTime = time.Unix(1e9, 0)

func (m *fakeMachine) Process(_ context.Context, unit string) (Process, error) {
	if !m.running[unit] || m.looping && unit == brokerUnit {
		return Process{}, nil
	}
	p := Process{PID: 1, Started: startTime, BinaryReplaced: m.upgraded[unit], Server: m.commands[unit]}
	if unit == brokerUnit {
		p.DataLock = m.dataLock
	}
	return p, nil
}

func (m *fakeMachine) Check(context.Context, preview, *server) (cli.StartupReport, error) {
	return cli.StartupReport{
		AdminAddress: m.admin, Reloaded: []string{"", ConfigDir + "/" + keyringFile},
	}, m.checkErr
}

func (m *fakeMachine) Start(ctx context.Context, unit string) error {
	s := services[slices.IndexFunc(services, func(s service) bool { return s.unitName() == unit })]
	u, err := m.Unit(ctx, s)
	must(m.t, err)
	m.commands[unit] = new(s.command(u, m.files()[m.path(s.environmentFile())]))
	m.running[unit], m.upgraded[unit] = m.startErr == nil, false
	m.starts[unit]++
	for path := range m.files() {
		if name, ok := strings.CutPrefix(path, filepath.Join(m.Root, "etc")); ok && strings.Contains(name, strings.TrimPrefix(unit, "shardstream-")) {
			must(m.t, os.Chtimes(path, startTime, startTime))
		}
	}
	return m.startErr
}

func (m *fakeMachine) Restart(ctx context.Context, unit string) error {
	return m.Start(ctx, unit)
}

func (m *fakeMachine) Reload(context.Context) error {
	if m.onReload != nil {
		m.onReload()
	}
	return nil
}

// accept installs a bundle, and checks that the machine has all its files, except those that the result lists as kept.
func (m *fakeMachine) accept(b Bundle) Result {
	m.t.Helper()
	result, err := m.Install(m.t.Context(), b)
	must(m.t, err)
	files := m.files()
	for name, content := range b.Files {
		if differs := files[m.path(name)] != string(content); differs != slices.Contains(result.Kept, m.path(name)) {
			m.t.Fatalf("%s: differs is %t after %+v", name, differs, result)
		}
	}
	return result
}

// refuse checks that an installation fails, and changes nothing.
func (m *fakeMachine) refuse(b Bundle, want string) {
	m.t.Helper()
	files, running := m.files(), maps.Clone(m.running)
	if _, err := m.Install(m.t.Context(), b); err == nil || !strings.Contains(err.Error(), want) {
		m.t.Fatalf("got %v, want %q", err, want)
	}
	if !maps.Equal(files, m.files()) || !maps.Equal(running, m.running) {
		m.t.Fatal("a refused installation has changed the machine")
	}
}

func (m *fakeMachine) files() map[string]string {
	files := make(map[string]string)
	must(m.t, filepath.WalkDir(m.Root, func(path string, _ fs.DirEntry, err error) error {
		content, _ := os.ReadFile(path)
		files[path] = string(content)
		return err
	}))
	return files
}

func (m *fakeMachine) addData(dir, node string) {
	write(m.t, filepath.Join(m.Root, stateDir, dir, "identity.json"), `{"node_id": "`+node+`"}`)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

// generate returns the bundle of 10.0.0.1.
func generate(t *testing.T, dir string) Bundle {
	t.Helper()
	d, err := Open(dir)
	must(t, err)
	must(t, d.Change([]string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, nil, nil))
	must(t, d.Generate(func([]byte) error { return nil }))
	content, err := os.ReadFile(d.BundlePath(d.Machines[0]))
	must(t, err)
	b, err := ReadBundle(bytes.NewReader(content))
	must(t, err)
	return b
}

// edit returns the bundle after a change to one of the operator's files.
func edit(t *testing.T, dir, name, text string) Bundle {
	t.Helper()
	write(t, filepath.Join(dir, name), text)
	return generate(t, dir)
}

const (
	noKeys      = "keys: []\n"
	otherKey    = "keys: [{access-key: other, secret-key: 0123456789abcdefghij}]\n"
	newSettings = "broker: {acknowledge: two}\n"
)

func TestOnlyTheFirstBundleStartsServices(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	b := generate(t, dir)
	m.startErr = errors.New("the port is in use")
	if _, err := m.Install(t.Context(), b); !errors.Is(err, m.startErr) {
		t.Fatalf("got %v", err)
	}
	m.startErr = nil
	if r := m.accept(b); len(r.Started) != 2 || len(r.Written) != 0 {
		t.Fatalf("the retry: %+v", r)
	}
	m.running["shardstream-gateway"] = false
	r := m.accept(edit(t, dir, settingsFile, newSettings))
	if len(r.Started) != 0 || !slices.Equal(r.Stopped, []string{"shardstream-gateway"}) ||
		!slices.Equal(r.NeedsRestart, []string{"shardstream-broker"}) {
		t.Fatalf("the update: %+v", r)
	}
}

func TestOutdatedBundleRestoresNoKey(t *testing.T) {
	m, dir, backup := newMachine(t), t.TempDir(), t.TempDir()
	old := generate(t, dir)
	must(t, os.CopyFS(backup, os.DirFS(dir)))
	m.accept(edit(t, dir, keysFile, noKeys))
	m.refuse(old, "revoked keys")
	m.refuse(edit(t, backup, settingsFile, newSettings), "revoked keys")
	m.refuse(edit(t, backup, rolesFile, "roles: []"), "revoked keys")
	m.accept(edit(t, dir, keysFile, string(old.Files[bundledKeys]))) // a deliberate return to earlier content
	m.Overwrite = true
	m.accept(old)
}

func TestLocalEditsSurvive(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	b := generate(t, dir)
	m.accept(b)
	must(t, os.Remove(m.path(bundledKeys)))
	m.refuse(b, "would undo")
	write(t, m.path(bundledKeys), noKeys)
	for _, b := range []Bundle{b, b, edit(t, dir, settingsFile, newSettings)} {
		if r := m.accept(b); len(r.Kept) != 1 {
			t.Fatalf("%+v", r)
		}
	}
	m.refuse(edit(t, dir, keysFile, otherKey), "would undo")
	m.accept(edit(t, dir, keysFile, noKeys)) // the same edit is no conflict
	b = edit(t, dir, keysFile, otherKey)
	m.accept(b)

	write(t, m.path(bundledKeys), noKeys)
	m.Overwrite = true
	if r := m.accept(b); len(r.Backups) != 1 || m.files()[r.Backups[0]] != noKeys {
		t.Fatalf("%+v", r)
	}
}

func TestMachineInUseNeedsTakeOver(t *testing.T) {
	b := generate(t, t.TempDir())
	for want, prepare := range map[string]func(*fakeMachine){
		"bundle of another cluster": func(m *fakeMachine) { m.accept(generate(t, t.TempDir())) },
		"a broker's data":           func(m *fakeMachine) { m.addData("broker", "10.0.0.1") },
		"already runs":              func(m *fakeMachine) { m.running["shardstream-gateway"] = true },
		"already configured":        func(m *fakeMachine) { write(t, m.path("broker/tls.key"), "a key") },
	} {
		m := newMachine(t)
		prepare(m)
		m.Overwrite = true
		m.refuse(b, want)
		m.TakeOver, m.running["shardstream-broker"] = true, true
		m.refuse(b, "needs stopped services")
		clear(m.running)
		if r := m.accept(b); len(r.Started) != 2 {
			t.Errorf("%s: %+v", want, r)
		}
	}
}

func TestBundleOfAnotherMachine(t *testing.T) {
	b := generate(t, t.TempDir())
	b.Host = "10.0.0.2"
	for _, dir := range []string{"broker", "disk2/broker"} {
		m := newMachine(t)
		m.TakeOver = true
		m.refuse(b, "this bundle is for 10.0.0.2")
		m.SkipAddressCheck = true
		m.addData(dir, "10.0.0.1")
		m.refuse(b, "the data of broker 10.0.0.1")
	}
}

// The files of an interrupted installation must not count as local edits, even for a newer bundle.
func TestInterruptedInstallation(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	must(t, os.Symlink("absent", m.path("keys"))) // fails the last writes
	if _, err := m.Install(t.Context(), generate(t, dir)); err == nil || len(m.running) > 0 || m.files()[m.path("gateway/tls.key")] == "" {
		t.Fatalf("got %v, and the services %v", err, m.running)
	}
	must(t, os.Remove(m.path("keys")))
	if r := m.accept(edit(t, dir, settingsFile, newSettings)); len(r.Started) != 2 || len(r.Kept) > 0 {
		t.Fatalf("%+v", r)
	}
}

func TestIncompleteBundle(t *testing.T) {
	b := generate(t, t.TempDir())
	content, err := b.encode()
	must(t, err)
	for n := range content {
		if _, err := ReadBundle(bytes.NewReader(content[:n])); err == nil {
			t.Fatalf("accepted %d of %d bytes", n, len(content))
		}
	}
	for _, name := range []string{"extra.yaml", "files/x", "files/broker/../../../x", "/files/broker/x", "files/broker//x", "files/broker/a\nb"} {
		b.Files[name] = []byte("from a later release")
		content, err = b.encode()
		must(t, err)
		if _, err := ReadBundle(bytes.NewReader(content)); err == nil {
			t.Errorf("accepted the file %q", name)
		}
		delete(b.Files, name)
	}
}
