package mtls_test

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"shardstream/internal/mtls"
	"shardstream/test/harness/certs"
)

func readFile(t *testing.T, dir, name string) string {
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestFilesAsWindowsSavesThem(t *testing.T) {
	other := readFile(t, certs.New(t).Folder("x", mtls.Broker, time.Hour), mtls.AuthorityFile)
	for form, save := range map[string]func(name, text string) string{
		"mark": func(_, text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
		"UTF-16": func(_, text string) string {
			return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
		},
		"CR": func(_, text string) string { return strings.ReplaceAll(text, "\n", "\r") },
		"joined": func(name, text string) string {
			if name == mtls.AuthorityFile {
				return "\ufeff" + other + "\ufeff" + text
			}
			return text
		},
	} {
		a := certs.New(t)
		dir := a.Folder("b", mtls.Broker, time.Hour)
		for _, name := range []string{mtls.AuthorityFile, mtls.CertFile, mtls.KeyFile} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(save(name, readFile(t, dir, name))), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := mtls.Open(mtls.Config{Dir: dir, Roles: mtls.Roles}); err != nil {
			t.Errorf("%s: %v", form, err)
		}
		key := readFile(t, dir, mtls.KeyFile)
		if a.Folder("b", mtls.Broker, time.Hour); readFile(t, dir, mtls.KeyFile) != key {
			t.Errorf("%s: a renewal has replaced the key", form)
		}
	}
}

func TestUnusableKeyIsNamed(t *testing.T) {
	dir := certs.New(t).Folder("b", mtls.Broker, time.Hour)
	cert, key := readFile(t, dir, mtls.CertFile), readFile(t, dir, mtls.KeyFile)
	block := func(kind string, headers map[string]string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Headers: headers, Bytes: []byte("\x30\x03\x04\x01x")}))
	}
	for _, c := range [][3]string{
		{cert, block("ENCRYPTED PRIVATE KEY", nil), "no passphrase"},
		{cert, block("EC PRIVATE KEY", map[string]string{"Proc-Type": "4,ENCRYPTED"}), "no passphrase"},
		{cert, block("PRIVATE KEY", nil), "failed to parse private key"},
		{cert, "", "PEM data in key"},
		{cert, "\x30\x03", "PEM data in key"},
		{"\x30\x03", key, "PEM data in certificate"},
	} {
		if _, err := mtls.ParsePair([]byte(c[0]), []byte(c[1])); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("got %v, want %q", err, c[2])
		}
	}
}
