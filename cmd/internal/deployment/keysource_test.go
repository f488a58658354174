package deployment

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	kmsSettings = "gateway: {kms-endpoint: aws, kms-region: eu-west-1}"
	kmsWarning  = "the key service aws in eu-west-1"
)

// runWith restarts the gateway with these settings, and forgets the keys that it has had before.
func (m keyringMachine) runWith(settings string) Bundle {
	b := edit(m.t, m.dir, settingsFile, settings)
	m.Installer.Restart, m.AllowKeyLoss = true, true
	m.restartGateway()
	m.accept(b)
	m.AllowKeyLoss = false
	return b
}

func (m keyringMachine) restartGateway() {
	must(m.t, m.Start(m.t.Context(), gatewayService.unitName()))
}

func TestKeyServiceIsNotLeft(t *testing.T) {
	for _, settings := range []string{
		"gateway: {}",
		"gateway: {kms-keyring: " + ConfigDir + "/first.yaml}",
		"gateway: {kms-endpoint: aws, kms-region: us-east-1}",
		"gateway: {kms-endpoint: 'https://kms.example', kms-region: eu-west-1}",
	} {
		for _, upgraded := range []bool{false, true} {
			m := newKeyringMachine(t)
			m.runWith(kmsSettings)
			if upgraded {
				m.forgetKeys()
			}
			b := edit(t, m.dir, settingsFile, settings)
			m.refuse(b, kmsWarning)
			m.Installer.Restart = false
			m.acceptWithWarning(b, kmsWarning)
			m.Installer.Restart = true
			m.refuse(b, kmsWarning)
			m.AllowKeyLoss = true
			m.acceptWithWarning(b, kmsWarning)
			m.AllowKeyLoss = false
			expect(t, m.accept(b).Warnings)
		}
	}
}

func TestKeyringIsNotLeftForAKeyService(t *testing.T) {
	m := newKeyringMachine(t)
	m.Installer.Restart = true
	m.refuse(edit(t, m.dir, settingsFile, kmsSettings), lacksWarning)
}

func TestRegionOfTheKeyServiceFromTheEnvironment(t *testing.T) {
	m := newKeyringMachine(t)
	m.setVariables("AWS_REGION=eu-west-1")
	b := m.runWith("gateway: {kms-endpoint: aws}")
	m.forgetKeys()
	expect(t, m.accept(b).Warnings)
	m.refuse(edit(t, m.dir, gatewayService.environmentFile(), "AWS_REGION=us-east-1"), kmsWarning)
	expect(t, m.accept(edit(t, m.dir, settingsFile, kmsSettings)).Warnings)
}

// After an installation by 1.3.0, only the gateway's process shows what a deleted drop-in file has set.
func TestKeyringThatOnlyTheProcessNames(t *testing.T) {
	const first = ConfigDir + "/first.yaml"
	for name, dropIn := range map[string]func(*Unit){
		"variable":      func(u *Unit) { u.Environment = []string{"SHARDSTREAM_KMS_KEYRING=" + first} },
		"flag":          func(u *Unit) { u.Args = append(u.Args, "--kms-keyring", first) },
		"relative path": func(u *Unit) { u.Args, u.WorkingDir = append(u.Args, "--kms-keyring=first.yaml"), ConfigDir },
		"config file":   func(u *Unit) { u.Args[1] = ConfigDir + "/own.yaml" },
	} {
		t.Run(name, func(t *testing.T) {
			m := newKeyringMachine(t)
			write(t, m.path("own.yaml"), "\ufeffschemas: &file "+first+"\r\nkms-keyring: *file\r\n")
			m.editUnit = dropIn
			b := m.runWith("gateway: {}")
			m.forgetKeys()
			expect(t, m.accept(b).Warnings)

			m.forgetKeys()
			m.editUnit = nil
			m.refuse(b, lacksWarning)
			m.refuse(m.using(keyringFile), lacksWarning)
			write(t, filepath.Join(m.dir, bundledFirst), m.first)
			b = m.using(bundledFirst)
			must(t, os.Remove(m.path("first.yaml")))
			m.refuse(b, "first.yaml is unreadable")
			write(t, m.path("first.yaml"), m.first)
			expect(t, m.accept(b).Warnings)
		})
	}
}

func TestWrapperDropsTheKeyringAtTheRestart(t *testing.T) {
	m := newKeyringMachine(t)
	m.wrapper = []string{"--kms-keyring="}
	m.Installer.Restart, m.upgraded[gatewayService.unitName()] = true, true
	b := m.using("first.yaml")
	for range 2 { // a repeated loop must stop here too
		if _, err := m.Install(t.Context(), b); err == nil || !strings.Contains(err.Error(), lacksWarning) {
			t.Fatalf("got %v, want %q", err, lacksWarning)
		}
	}

	m.wrapper = nil
	m.restartGateway()
	expect(t, m.accept(b).Warnings)
}
