package deployment

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestFailedStartupCheckChangesNothing(t *testing.T) {
	m, b := newMachine(t), generate(t, t.TempDir())
	m.checkErr, m.Overwrite = errors.New("a wrong setting"), true
	m.refuse(b, "could not start with this bundle: a wrong setting")
	m.SkipStartupCheck = true
	m.accept(b)
}

func TestFileMayBeCopiedBetweenInstallationAndRestart(t *testing.T) {
	for message, mayFollow := range map[string]bool{
		"--kms-keyring: keyring: stat /etc/shardstream/keyring.yaml: no such file or directory":    true,
		"--tls-cert /etc/ssl/site.crt: open /etc/ssl/site.key: permission denied":                  true,
		"--schemas /srv/schemas: there is no such directory":                                       true,
		`--credentials /etc/shardstream/keys/keys.yaml: can't read "/etc/shardstream/keys/a.jwks"`: true,
		"--delivery-roles /etc/shardstream/keys/roles.yaml: open /etc/ssl/ca.crt: no such file":    true,
		"--credentials /etc/shardstream/keys/keys.yaml: unknown field":                             false,
		"a wrong value in /etc/shardstream/gateway.yaml:3; see /etc/shardstream/gateway.yaml.":     false,
		"--certs /etc/shardstream/gateway: the certificate has expired":                            false,
		"--schemas /etc/shardstream/files/gateway/schemas: there is no such directory":             false,
		"--delivery-endpoint http://10.0.0.100:9000 conflicts with --delivery-roles":               false,
	} {
		t.Run(message, func(t *testing.T) {
			m, dir := newMachine(t), t.TempDir()
			first := generate(t, dir)
			m.checkErr = errors.New(message)
			m.refuse(first, message) // a first installation starts the servers
			m.checkErr = nil
			m.accept(first)

			b := edit(t, dir, settingsFile, "gateway: {request-timeout: 20s}")
			m.checkErr, m.Installer.Restart = errors.New(message), true
			m.refuse(b, message)
			m.Installer.Restart = false
			if !mayFollow {
				m.refuse(b, message)
				return
			}
			result := m.accept(b)
			expect(t, result.NeedsRestart, gatewayService.unitName())
			if !slices.Contains(result.Warnings, gatewayService.unitName()+" may be unable to start: "+message) {
				t.Errorf("got the warnings %q", result.Warnings)
			}
		})
	}
}

func TestStageHasWhatTheServiceWouldSee(t *testing.T) {
	s := stage{dir: filepath.Join(t.TempDir(), "etc"), service: gatewayService, user: Account{UID: os.Getuid()}}
	s.preview = preview{
		base:    t.TempDir(),
		names:   []string{GatewayConfig, BrokerConfig, bundledKeys, keyringFile},
		changes: map[string][]byte{bundledKeys: []byte("new"), BrokerConfig: []byte("private"), keyringFile: nil},
	}
	for name, text := range map[string]string{GatewayConfig: ConfigDir + "/edited", bundledKeys: "old", "keys/own": "by hand", keyringFile: "old"} {
		write(t, filepath.Join(s.base, name), text)
	}
	must(t, s.addDir("."))
	for name, want := range map[string]string{GatewayConfig: s.dir + "/edited", bundledKeys: "new", "keys/own": "by hand", keyringFile: "", BrokerConfig: ""} {
		if got, _ := os.ReadFile(filepath.Join(s.dir, name)); string(got) != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

func TestUnitWithDropIns(t *testing.T) {
	const shown = `ExecStart={ path=/usr/bin/shardstream ; argv[]=/usr/bin/shardstream gateway --pprof ; ignore_errors=no }
Environment=A=b "C=d \"e\""
EnvironmentFiles=/etc/one (ignore_errors=yes)
EnvironmentFiles=/etc/two (ignore_errors=no)
SupplementaryGroups=ssl-cert
ActiveState=failed
ExecMainStatus=78
InvocationID=0f3a
`
	u := parseUnit(gatewayService, shown)
	expect(t, u.Args, "gateway", "--pprof")
	expect(t, u.Environment, "A=b", `C=d "e"`)
	expect(t, u.EnvironmentFiles, "/etc/one", "/etc/two")
	expect(t, u.Groups, "ssl-cert")
	expect(t, []string{u.InvocationID}, "0f3a")
	if u.Running || !u.WrongSetting || u.Customized || !parseUnit(gatewayService, shown+"BindPaths=/a:/b").Customized {
		t.Errorf("%+v", u)
	}
}
