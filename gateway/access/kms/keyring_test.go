package kms

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

var quiet = slog.New(slog.DiscardHandler)

// writeKeyring writes a keyring file with one key that has the alias "orders". It returns
// the path and the content.
func writeKeyring(t *testing.T) (path string, f *KeyringFile) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "keyring.yaml")
	f = &KeyringFile{}
	if _, err := f.Add(time.Now(), "orders"); err != nil {
		t.Fatal(err)
	}
	must(t, f.Write(path, true))
	return path, f
}

func openKeyring(t *testing.T, path string, create bool) *Keyring {
	t.Helper()
	k, err := OpenKeyring(path, create, quiet)
	must(t, err)
	return k
}

// look checks now whether the file has changed, and returns the version.
func (k *Keyring) look() uint64 {
	k.file.Refresh(context.Background())
	return k.Version()
}

func TestKeyringWrapsAndUnwraps(t *testing.T) {
	path, f := writeKeyring(t)
	k := openKeyring(t, path, false)
	id := f.Keys[0].ID
	c := Context{Cluster: "c", Stream: "s"}
	for _, name := range []string{
		id, "alias/orders", "alias/aws/kinesis",
		"arn:aws:kms:eu-west-1:123456789012:key/" + id,
		"arn:aws:kms:eu-west-1:123456789012:alias/orders",
		"arn:aws-cn:kms:cn-north-1:123456789012:alias/aws/kinesis",
	} {
		plain, wrapped, err := k.GenerateDataKey(t.Context(), name, c)
		if err != nil || len(plain) != KeySize || bytes.Contains(wrapped, plain) {
			t.Fatalf("%s: %d bytes, %v", name, len(plain), err)
		}
		if got, err := k.Unwrap(t.Context(), name, wrapped, c); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%s: %v", name, err)
		}
		// Unwrap refuses another context, and changed bytes.
		for _, other := range []Context{{Cluster: "c", Stream: "t"}, {Cluster: "d", Stream: "s"}, {Stream: "cs"}, {Cluster: "cs"}} {
			if _, err := k.Unwrap(t.Context(), name, wrapped, other); !errors.Is(err, stream.Corrupt) {
				t.Errorf("%s, for %v: %v", name, other, err)
			}
		}
		for i := range wrapped {
			wrapped[i] ^= 1
			if _, err := k.Unwrap(t.Context(), name, wrapped, c); err == nil {
				t.Errorf("%s: Unwrap accepts a change of byte %d", name, i)
			}
			wrapped[i] ^= 1
		}
		for n := range wrapped {
			if _, err := k.Unwrap(t.Context(), name, wrapped[:n], c); !errors.Is(err, stream.Corrupt) {
				t.Errorf("%s: the first %d bytes: %v", name, n, err)
			}
		}
	}
	for name, want := range map[string]string{
		"alias/nope":                               "Alias alias/nope is not found.",
		"00000000-0000-0000-0000-000000000000":     "Key '00000000-0000-0000-0000-000000000000' does not exist",
		"arn:aws:kms:eu-west-1:123456789012:key/x": "Key 'x' does not exist",
		"arn:aws:s3:::bucket":                      "Invalid keyId 'arn:aws:s3:::bucket'",
		"arn:aws:kms:eu-west-1:123456789012:foo/x": "Invalid keyId 'arn:aws:kms:eu-west-1:123456789012:foo/x'",
		"a b":    "Invalid keyId 'a b'",
		"alias/": "Invalid keyId 'alias/'",
	} {
		_, _, err := k.GenerateDataKey(t.Context(), name, c)
		var refused *Error
		if !errors.As(err, &refused) || refused.Reason != NotFound || refused.Message != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestKeyringReadsChanges checks that a change of the file changes the keys and the
// version. An invalid file must change nothing, and a missing file must remove all keys.
func TestKeyringReadsChanges(t *testing.T) { synctest.Test(t, testKeyringReadsChanges) }

func testKeyringReadsChanges(t *testing.T) {
	path, f := writeKeyring(t)
	k := openKeyring(t, path, false)
	c := Context{Cluster: "c", Stream: "s"}
	_, wrapped, err := k.GenerateDataKey(t.Context(), "alias/orders", c)
	must(t, err)
	go k.Watch(t.Context())
	version := k.Version()
	if time.Sleep(time.Minute); k.Version() != version {
		t.Error("the version changed, but not the file")
	}
	reason := func() Reason {
		_, err := k.Unwrap(t.Context(), "alias/orders", wrapped, c)
		var refused *Error
		switch {
		case err == nil:
			return ""
		case errors.As(err, &refused):
			return refused.Reason
		}
		t.Fatal(err)
		return ""
	}
	for _, step := range []struct {
		name    string
		do      func() error
		want    Reason
		changed bool
	}{
		{"disabled", func() error { f.Keys[0].State = StateDisabled; return f.Write(path, false) }, Disabled, true},
		{"pending deletion", func() error { f.Keys[0].State = StatePendingDeletion; return f.Write(path, false) }, InvalidState, true},
		{"enabled", func() error { f.Keys[0].State = StateEnabled; return f.Write(path, false) }, "", true},
		{"invalid", func() error { return os.WriteFile(path, []byte("keys: ["), 0o600) }, "", false},
		{"missing", func() error { return os.Remove(path) }, NotFound, true},
		{"back, rotated", func() error { f.Keys[0].Rotate(time.Now()); return f.Write(path, true) }, "", true},
		{"the alias belongs to another key", func() error {
			f.Keys[0].Aliases = nil
			_, err := f.Add(time.Now(), "orders")
			return errors.Join(err, f.Write(path, false))
		}, "", true},
		{"without its version", func() error { f.Keys[0].Versions = f.Keys[0].Versions[1:]; return f.Write(path, false) }, NotFound, true},
		{"without its key", func() error { f.Keys, f.Default = f.Keys[1:], ""; return f.Write(path, false) }, NotFound, true},
	} {
		before := k.Version()
		must(t, step.do())
		time.Sleep(time.Second) // simulated time; the help promises this bound
		after := k.Version()
		if got := reason(); got != step.want || (after != before) != step.changed {
			t.Errorf("%s: %v, version %d after %d", step.name, got, after, before)
		}
		if want := step.name == "invalid" || step.name == "missing"; k.Faulty() != want {
			t.Errorf("%s: Faulty returns %v", step.name, !want)
		}
	}
}

// TestNewDataKeyUsesTheLatestKeyring covers a script that adds or rotates a key, and encrypts a stream at once.
func TestNewDataKeyUsesTheLatestKeyring(t *testing.T) {
	path, f := writeKeyring(t)
	k := openKeyring(t, path, false)
	_, err := f.Add(time.Now(), "new")
	must(t, errors.Join(err, f.Write(path, false)))
	_, _, err = k.GenerateDataKey(t.Context(), "alias/new", Context{})
	must(t, err)
}

func TestKeyringIsCreatedByTheFirstKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keyring.yaml")
	if _, err := OpenKeyring(path, false, quiet); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("a missing keyring: %v", err)
	}
	k := openKeyring(t, path, true)
	if k.look(); k.Faulty() {
		t.Error("a keyring that is not needed yet counts as faulty")
	}
	if _, err := k.Unwrap(t.Context(), "x", []byte("y"), Context{}); err == nil {
		t.Error("Unwrap returned a key")
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the keyring was created too early: %v", err)
	}
	// Without First, the cluster has encrypted records, and their keyring is missing.
	if _, _, err := k.GenerateDataKey(t.Context(), "alias/aws/kinesis", Context{}); err == nil {
		t.Error("a second keyring was created")
	}
	_, wrapped, err := k.GenerateDataKey(t.Context(), "alias/aws/kinesis", Context{First: true})
	must(t, err)
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%v, %v", info.Mode(), err)
	}
	again := openKeyring(t, path, true)
	if _, err := again.Unwrap(t.Context(), "", wrapped, Context{}); err != nil {
		t.Error(err)
	}
	if err := (&KeyringFile{}).Write(path, true); !errors.Is(err, fs.ErrExist) {
		t.Errorf("Write with create and an existing file: %v", err)
	}
	if left, err := filepath.Glob(path + ".tmp*"); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// TestKeyringKeepsItsMode checks that a group can still read the file after a change.
func TestKeyringKeepsItsMode(t *testing.T) {
	path, f := writeKeyring(t)
	must(t, os.Chmod(path, 0o640))
	f.Keys[0].Rotate(time.Now())
	must(t, f.Write(path, false))
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	if got, err := ReadKeyringFile(path); err != nil || len(got.Keys[0].Versions) != 2 {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestParseKeyring(t *testing.T) {
	secret := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("secret!!"), 4))
	good := "default: a\nkeys:\n- id: a\n  aliases: [x/y, z]\n  state: enabled\n  versions:\n  - {version: 1, material: " + secret + "}\n" +
		"- id: b\n  state: disabled\n  versions:\n  - {version: 3, material: " + secret + ", created: 2026-11-25T20:00:00Z}\n"
	if f, err := ParseKeyring([]byte(good)); err != nil || f.Find("alias/aws/kinesis").ID != "a" || f.Find("alias/z").ID != "a" || f.Find("b").Versions[0].Version != 3 {
		t.Fatalf("%+v, %v", f, err)
	}
	for _, c := range []struct{ name, old, new, want string }{
		{"an unknown key", "state: enabled", "stat: enabled", "stat is not a known field"},
		{"no state", "  state: enabled\n", "", "the state is enabled, disabled or pending-deletion"},
		{"another state", "state: enabled", "state: on", "the state is enabled, disabled or pending-deletion"},
		{"an id twice", "- id: b", "- id: a", "key a occurs twice"},
		{"an id with a slash", "- id: b", "- id: b/c", "an id is 1 to 64"},
		{"an alias twice", "[x/y, z]", "[z, z]", "alias z occurs twice"},
		{"an alias of AWS's", "[x/y, z]", "[aws/kinesis]", "not below"},
		{"an alias with its prefix", "[x/y, z]", "['alias/x:y']", "an alias is"},
		{"an unknown default", "default: a", "default: c", "the default key c does not exist"},
		{"version 0", "version: 1", "version: 0", "must be positive and increase"},
		{"a decreasing version", "{version: 1, material: " + secret + "}", "{version: 2, material: " + secret + "}\n  - {version: 1, material: " + secret + "}", "must be positive and increase"},
		{"short material", "version: 1, material: " + secret, "version: 1, material: " + secret[:40], "key a: the material of version 1 is not the base64 of 32 bytes"},
		{"material of another type", "version: 1, material: " + secret, "version: " + secret + ", material: x", "version: want a whole number"},
		{"material as a name", "state: enabled", secret + ": enabled", "a value is not a known field"},
		{"two documents", good, good + "---\n" + good, "more than one document"},
		{"nothing", good, "", "the file is empty"},
		{"no map", good, "- a", "must have fields"},
	} {
		_, err := ParseKeyring([]byte(strings.Replace(good, c.old, c.new, 1)))
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") || strings.Contains(err.Error(), secret[:10]) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestKeyringRepeatsAFailedRead changes the file while the process has no free file descriptor.
func TestKeyringRepeatsAFailedRead(t *testing.T) {
	path, f := writeKeyring(t)
	k := openKeyring(t, path, false)
	f.Keys[0].State = StateDisabled
	var limit syscall.Rlimit
	must(t, errors.Join(f.Write(path, false), syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)))
	err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max})
	before := k.look()
	must(t, errors.Join(err, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)))
	if k.look() == before {
		t.Error("the disabled key is still in use")
	}
}
