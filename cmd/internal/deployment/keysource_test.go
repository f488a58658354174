package deployment

import (
	"os"
	"path/filepath"
	"testing"
)

const (
	kmsSettings   = "gateway: {kms-endpoint: aws, kms-region: eu-west-1}"
	leavesKMSText = "the key service aws in eu-west-1"
)

// runWith restarts the gateway with these settings, and forgets the keys that it has had before.
func (m keyringMachine) runWith(settings string) Bundle {
	b := edit(m.t, m.dir, settingsFile, settings)
	m.Installer.Restart, m.AcceptLoss = true, []string{lostKeys}
	m.restartGateway()
	m.accept(b)
	m.AcceptLoss = nil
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
			m.refuse(b, leavesKMSText)
			m.Installer.Restart = false
			m.refuse(b, leavesKMSText)
			m.Installer.Restart = true
			m.AcceptLoss = []string{lostKeys}
			m.acceptWithWarning(b, leavesKMSText)
			m.AcceptLoss = nil
			expect(t, m.accept(b).Warnings)
		}
	}
}

func TestKeyringIsNotLeftForAKeyService(t *testing.T) {
	m := newKeyringMachine(t)
	m.Installer.Restart = true
	m.refuse(edit(t, m.dir, settingsFile, kmsSettings), lacksKeysText)
}

func TestRegionOfTheKeyServiceFromTheEnvironment(t *testing.T) {
	m := newKeyringMachine(t)
	m.setVariables("AWS_REGION=eu-west-1")
	b := m.runWith("gateway: {kms-endpoint: aws}")
	m.forgetKeys()
	expect(t, m.accept(b).Warnings)
	m.refuse(edit(t, m.dir, gatewayService.environmentFile(), "AWS_REGION=us-east-1"), leavesKMSText)
	expect(t, m.accept(edit(t, m.dir, settingsFile, kmsSettings)).Warnings)
}

// If the receipt has no keys, only the gateway's process shows what a deleted drop-in file has set.
func TestKeyringThatOnlyTheProcessNames(t *testing.T) {
	const first = ConfigDir + "/first.yaml"
	for name, dropIn := range map[string]func(*Command){
		"variable":      func(c *Command) { c.Environment = []string{"SHARDSTREAM_KMS_KEYRING=" + first} },
		"flag":          func(c *Command) { c.Args = append(c.Args, "--kms-keyring", first) },
		"relative path": func(c *Command) { c.Args, c.WorkingDir = append(c.Args, "--kms-keyring=first.yaml"), ConfigDir },
		"config file":   func(c *Command) { c.Args[1] = ConfigDir + "/own.yaml" },
	} {
		t.Run(name, func(t *testing.T) {
			m := newKeyringMachine(t)
			write(t, m.path("own.yaml"), "\ufeffschemas: &file "+first+"\r\nkms-keyring: *file\r\n")
			b := m.runWith("gateway: {}")
			dropIn(m.commands[gatewayUnit])
			m.forgetKeys()
			m.refuse(b, lacksKeysText)
			m.refuse(m.using(keyringFile), lacksKeysText)
			write(t, filepath.Join(m.dir, bundledFirst), m.first)
			b = m.using(bundledFirst)
			must(t, os.Remove(m.path("first.yaml")))
			m.refuse(b, "first.yaml is unreadable")
			write(t, m.path("first.yaml"), m.first)
			expect(t, m.accept(b).Warnings)
		})
	}
}

func TestEndpointVariablesRedirectAWS(t *testing.T) {
	for _, variable := range []string{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_KMS"} {
		m := newKeyringMachine(t)
		m.runWith(kmsSettings)
		m.refuse(edit(t, m.dir, gatewayService.environmentFile(), variable+"=https://other.example"), leavesKMSText)
	}
}

func TestKeyServiceAtAnAddress(t *testing.T) {
	m := newKeyringMachine(t)
	m.runWith("gateway: {kms-endpoint: 'http://127.0.0.1:4601'}")
	expect(t, m.accept(edit(t, m.dir, settingsFile, "gateway: {kms-endpoint: '127.0.0.1:4601', kms-region: us-east-1}")).Warnings)
	m.refuse(edit(t, m.dir, settingsFile, "gateway: {kms-endpoint: '127.0.0.1:4601', kms-region: eu-west-1}"), "4601 in us-east-1")
}

// Until its restart, the gateway has the previous variables, while the config file is already the new one.
func TestKeySourceChangesInTwoSteps(t *testing.T) {
	m := newKeyringMachine(t)
	write(t, filepath.Join(m.dir, gatewayService.environmentFile()), "SHARDSTREAM_KMS_KEYRING="+ConfigDir+"/first.yaml")
	m.runWith("gateway: {}")
	write(t, filepath.Join(m.dir, gatewayService.environmentFile()), "AWS_REGION=eu-west-1")
	b := edit(t, m.dir, settingsFile, "gateway: {kms-endpoint: aws}")
	m.Installer.Restart, m.AcceptLoss = false, []string{lostKeys}
	m.acceptWithWarning(b, lacksKeysText)
	m.Installer.Restart, m.AcceptLoss = true, nil
	expect(t, m.accept(b).Warnings)
}

// The broker keeps its data.
func TestKeysAreRememberedAcrossATakeOver(t *testing.T) {
	m := newKeyringMachine(t)
	m.setVariables("SHARDSTREAM_KMS_KEYRING=" + ConfigDir + "/first.yaml")
	m.runWith("gateway: {}")
	clear(m.running)
	m.variables, m.TakeOver = nil, true
	m.refuse(generate(t, t.TempDir()), lacksKeysText)
}

func TestGatewayInsideTheBroker(t *testing.T) {
	const (
		keyring = "kms-keyring: " + ConfigDir + "/first.yaml"
		listen  = "gateway-listen: ':4568'"
	)
	settings := func(broker string) string { return "{broker: {" + broker + "}, gateway: {" + keyring + "}}" }
	m := newKeyringMachine(t)
	m.runWith(settings(listen + ", " + keyring))
	m.refuse(edit(t, m.dir, settingsFile, settings(listen)), "the broker "+lacksKeysText)
	m.refuse(m.using(""), "the gateway "+lacksKeysText)
	expect(t, m.accept(edit(t, m.dir, settingsFile, settings(""))).Warnings)

	m.runWith("{broker: {" + listen + ", " + keyring + "}, gateway: {}}")
	m.refuse(m.using(""), "the gateway "+lacksKeysText)
}
