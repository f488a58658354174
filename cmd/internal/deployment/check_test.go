package deployment

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestFailedStartupCheckChangesNothing(t *testing.T) {
	m, b := newMachine(t), generate(t, t.TempDir())
	m.checkErr, m.Overwrite = errors.New("a wrong setting"), true
	m.refuse(b, "could not start with this bundle: a wrong setting")
	m.SkipStartupCheck = true
	m.accept(b)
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
