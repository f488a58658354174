package deployment

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/access/kms"
)

const (
	keyringFile   = "files/gateway/keyring.yaml"
	bundledFirst  = "files/gateway/first.yaml"
	lacksKeysText = "lacks encryption keys of " + ConfigDir + "/first.yaml"
)

func TestKeyringLosesNoKey(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	generate(t, dir)
	path := filepath.Join(dir, keyringFile)
	var keyring kms.KeyringFile
	key, err := keyring.Add(time.Now())
	must(t, err)
	must(t, keyring.Write(path, true))
	first := generate(t, dir)
	m.accept(first)
	key.Rotate(time.Now())
	must(t, keyring.Write(path, false))
	expect(t, m.accept(generate(t, dir)).NeedsRestart)

	must(t, os.Remove(path))
	m.refuse(generate(t, dir), "add --accept-loss keys")
	b := edit(t, dir, keyringFile, string(first.Files[keyringFile]))
	m.refuse(b, "lacks encryption keys")
	m.Overwrite = true
	m.refuse(b, "lacks encryption keys")
	m.Overwrite, m.AcceptLoss = false, []string{lostKeys}
	expect(t, m.accept(b).Backups, m.path(keyringFile)+".replaced")
}

// keyringMachine runs with first.yaml, a keyring that was copied by hand. Its bundles have an unused keyring with another key.
type keyringMachine struct {
	*fakeMachine
	dir   string
	first string // the content of first.yaml
}

func newKeyringMachine(t *testing.T) keyringMachine {
	m := keyringMachine{fakeMachine: newMachine(t), dir: t.TempDir(), first: newKeyring(t)}
	admin := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(admin.Close)
	m.admin = admin.Listener.Addr().String()
	m.runBrokerIn(defaultDataDir)
	clear(m.running)
	generate(t, m.dir)
	write(t, filepath.Join(m.dir, keyringFile), newKeyring(t))
	write(t, m.path("first.yaml"), m.first)
	m.accept(m.using("first.yaml"))
	return m
}

func newKeyring(t *testing.T) string {
	var keyring kms.KeyringFile
	_, err := keyring.Add(time.Now())
	must(t, err)
	path := filepath.Join(t.TempDir(), "keyring.yaml")
	must(t, keyring.Write(path, true))
	content, err := os.ReadFile(path)
	must(t, err)
	return string(content)
}

// using returns a bundle whose gateway has the keyring with this name, or none.
func (m keyringMachine) using(name string) Bundle {
	if name == "" {
		return edit(m.t, m.dir, settingsFile, "gateway: {}")
	}
	return edit(m.t, m.dir, settingsFile, "gateway: {kms-keyring: "+ConfigDir+"/"+name+"}")
}

// setVariables stands for a drop-in file.
func (m keyringMachine) setVariables(variables ...string) {
	m.variables = variables
}

// forgetKeys leaves a receipt that has no record of keys.
func (m keyringMachine) forgetKeys() {
	last, err := m.readReceipt()
	must(m.t, err)
	must(m.t, m.saveReceipt(receipt{Manifest: last.Manifest, Files: last.Files, Started: true}))
}

func (m keyringMachine) acceptWithWarning(b Bundle, want string) {
	m.t.Helper()
	if warnings := m.accept(b).Warnings; len(warnings) != 1 || !strings.Contains(warnings[0], want) {
		m.t.Fatalf("got the warnings %q, want %q", warnings, want)
	}
}

func TestKeyringMovesIntoTheBundle(t *testing.T) {
	m := newKeyringMachine(t)
	m.refuse(m.using(keyringFile), lacksKeysText)
	write(t, filepath.Join(m.dir, bundledFirst), m.first)
	expect(t, m.accept(m.using(bundledFirst)).Warnings)
}

func TestLostKeysAreRefusedWithOrWithoutARestart(t *testing.T) {
	m := newKeyringMachine(t)
	for _, m.Installer.Restart = range []bool{false, true} {
		for _, name := range []string{"missing.yaml", "", keyringFile} {
			m.refuse(m.using(name), lacksKeysText)
		}
	}
}

// An operator who knows that one keyring is unused must not take that for the whole loss.
func TestEachKeyringWithMissingKeysIsNamed(t *testing.T) {
	m := newKeyringMachine(t)
	write(t, m.path("dev.yaml"), newKeyring(t))
	m.setVariables("SHARDSTREAM_KMS_KEYRING=" + ConfigDir + "/dev.yaml")
	m.restartGateway()
	m.setVariables()
	b := m.using(keyringFile)
	for _, name := range []string{"dev.yaml", "first.yaml"} {
		m.refuse(b, name)
	}
}

// A stored data key names its master key by id and version, so the same material under another name does not help.
func TestRenamedKeyCountsAsMissing(t *testing.T) {
	for _, rename := range []func(*kms.KeyringFile){
		func(f *kms.KeyringFile) { f.Keys[0].Versions[0].Version++ },
		func(f *kms.KeyringFile) { f.Default, f.Keys[0].ID = "other", "other" },
	} {
		m := newKeyringMachine(t)
		keyring, err := kms.ParseKeyring([]byte(m.first))
		must(t, err)
		rename(keyring)
		must(t, keyring.Write(filepath.Join(m.dir, bundledFirst), true))
		m.refuse(m.using(bundledFirst), lacksKeysText)
	}
}

func TestKeyringIsCopiedBeforeTheInstallation(t *testing.T) {
	m := newKeyringMachine(t)
	b := m.using("later.yaml")
	m.refuse(b, lacksKeysText)
	write(t, m.path("later.yaml"), newKeyring(t))
	m.refuse(b, lacksKeysText)

	m.Installer.Restart = true
	write(t, m.path("later.yaml"), m.first)
	result := m.accept(b)
	expect(t, result.Warnings)
	expect(t, result.Restarted, gatewayService.unitName())
}

func TestKeyLossIsAllowedOnce(t *testing.T) {
	for _, name := range []string{"", keyringFile} {
		m := newKeyringMachine(t)
		b := m.using(name)
		m.Installer.Restart = true
		m.refuse(b, "add --accept-loss keys")
		m.AcceptLoss = []string{lostKeys}
		m.acceptWithWarning(b, lacksKeysText)
		m.AcceptLoss = nil
		expect(t, m.accept(b).Warnings)
	}
}

// Those flags may be meant for something else, such as a local edit, or be part of a script.
func TestOtherFlagsAllowNoKeyLoss(t *testing.T) {
	m := newKeyringMachine(t)
	m.Overwrite, m.TakeOver, m.SkipStartupCheck = true, true, true
	m.refuse(m.using(keyringFile), lacksKeysText)
	m.Installer.Restart = true
	m.refuse(m.using(""), lacksKeysText)
}

func TestKeyringFromAnEnvironmentVariable(t *testing.T) {
	m := newKeyringMachine(t)
	m.Installer.Restart = true
	m.setVariables("SHARDSTREAM_KMS_KEYRING=")
	m.refuse(m.using("first.yaml"), lacksKeysText)

	b := m.using("")
	m.setVariables("SHARDSTREAM_KMS_KEYRING=" + ConfigDir + "/first.yaml")
	expect(t, m.accept(b).Warnings)
	m.setVariables("SHARDSTREAM_KMS_KEYRING=" + ConfigDir + "/" + keyringFile)
	m.refuse(b, lacksKeysText)
}

func TestSpareCopyDoesNotReplaceTheKeyringInUse(t *testing.T) {
	m := newKeyringMachine(t)
	write(t, filepath.Join(m.dir, bundledFirst), m.first)
	m.accept(m.using(bundledFirst))
	write(t, filepath.Join(m.dir, "files/gateway/spare.yaml"), m.first)
	m.refuse(edit(t, m.dir, bundledFirst, newKeyring(t)), "lacks encryption keys")
}

func TestRunningKeyringGainsAKeyBeforeTheRestart(t *testing.T) {
	m := newKeyringMachine(t)
	write(t, filepath.Join(m.dir, bundledFirst), m.first)
	b := m.using(bundledFirst)
	m.accept(b)
	write(t, m.path("first.yaml"), newKeyring(t))
	m.Installer.Restart = true
	m.refuse(b, lacksKeysText)
}

func TestLocalEditNamesAnotherKeyring(t *testing.T) {
	m := newKeyringMachine(t)
	write(t, m.path("local.yaml"), newKeyring(t))
	write(t, m.path(GatewayConfig), "gateway: {kms-keyring: "+ConfigDir+"/local.yaml}")
	m.restartGateway()
	m.Overwrite = true
	m.refuse(m.using("first.yaml"), "lacks encryption keys of "+ConfigDir+"/local.yaml")
}

func TestKeyringIsReplacedByHand(t *testing.T) {
	m := newKeyringMachine(t)
	write(t, m.path("first.yaml"), newKeyring(t))
	m.Installer.Restart = true
	m.refuse(m.using("first.yaml"), lacksKeysText)
}

// The file may have gained a key since the last installation.
func TestPreviousKeyringMustBeReadable(t *testing.T) {
	m := newKeyringMachine(t)
	must(t, os.Rename(m.path("first.yaml"), m.path("moved.yaml")))
	b := m.using("moved.yaml")
	m.refuse(b, "first.yaml is unreadable")
	m.Installer.Restart = true
	m.refuse(b, ConfigDir+"/first.yaml is unreadable")
	write(t, m.path("first.yaml"), m.first)
	expect(t, m.accept(b).Warnings)
}

func TestUnreadableKeyringThatTheReceiptLacks(t *testing.T) {
	const unreadable = "first.yaml is unreadable"
	m := newKeyringMachine(t)
	m.forgetKeys()
	must(t, os.Rename(m.path("first.yaml"), m.path("moved.yaml")))

	m.refuse(m.using(keyringFile), unreadable)
	b := m.using("moved.yaml")
	m.refuse(b, unreadable)
	m.Installer.Restart = true
	m.refuse(b, ConfigDir+"/first.yaml is unreadable")
	m.AcceptLoss = []string{lostKeys}
	m.acceptWithWarning(b, unreadable)
	m.AcceptLoss = nil
	expect(t, m.accept(b).Warnings)
}

func TestDroppedKeyringDoesNotHideOtherMissingKeys(t *testing.T) {
	m := newKeyringMachine(t)
	write(t, filepath.Join(m.dir, keyringFile), newKeyring(t))
	b := m.using(keyringFile)
	m.refuse(b, "the bundle lacks encryption keys of "+m.path(keyringFile))
	m.refuse(b, lacksKeysText)
}
