package deployment

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"shardstream/gateway/kms"
)

// keyringState lets an installation check the gateway's keyring against all earlier ones, and not only against the last.
type keyringState struct {
	Path string `json:"path,omitempty"`
	// MissingKeys maps the digest of each key that an earlier keyring had, and this one lacks, to that keyring's path.
	MissingKeys map[string]string `json:"missingKeys,omitempty"`
}

const (
	manualKeyring   = "docs/reference/bundles.md#another-keyring"
	overwriteAdvice = "add --overwrite, which also discards your edits of this machine's files, such as keys.yaml"
)

// checkKeyring detects that the gateway would run without keys that it has had. It refuses only a restart and a change to a
// bundled keyring, because a script for 1.3.0 may copy the keyring between the installation and its own restart.
func (in Installer) checkKeyring(gateway *server, b Bundle, last keyringState, changes []change, warnings *Warnings) (keyringState, error) {
	config := path.Join(ConfigDir, GatewayConfig)
	from := cmp.Or(last.Path, gatewayService.setting(in.contentAfter(nil, config), "kms-keyring"))
	to := cmp.Or(gateway.report.Keyring, gatewayService.setting(in.contentAfter(changes, config), "kms-keyring"))
	_, isBundled := b.Files[bundleName(to)]
	isForced := in.Overwrite || in.TakeOver
	isRefusable := !isForced && (in.Restart || isBundled && from != to)

	missing := make(map[string]string)
	maps.Copy(missing, last.MissingKeys)
	if from != "" && from != to {
		previous := keyDigests(in.contentAfter(nil, from))
		for key := range previous {
			missing[key] = from
		}
		if previous == nil && len(missing) == 0 {
			problem := "the previous keyring " + from + " is unreadable, so this command can't check that the gateway keeps all encryption keys"
			if isRefusable && isBundled {
				return last, fmt.Errorf("%s. Nothing has changed. If the bundle's keyring has them all, %s", problem, overwriteAdvice)
			}
			warnings.add("%s", problem)
		}
	}
	keys := keyDigests(in.contentAfter(changes, to))
	maps.DeleteFunc(missing, func(key, _ string) bool { return keys[key] })
	if len(missing) == 0 {
		return keyringState{Path: to}, nil
	}

	problem := fmt.Sprintf("with these settings, the gateway lacks encryption keys of %s, and can't read the records that need them",
		strings.Join(slices.Compact(slices.Sorted(maps.Values(missing))), ", "))
	const remedy = "Set kms-keyring to a keyring that has those keys. If no record needs them, " + overwriteAdvice
	switch {
	case isRefusable:
		return last, fmt.Errorf("%s. Nothing has changed. %s", problem, remedy)
	case isForced && (to == "" || keys != nil): // a keyring that is copied later still needs the check
		warnings.add("%s", problem)
		return keyringState{Path: to}, nil
	}
	warnings.add("%s; see %s", problem, manualKeyring)
	return keyringState{Path: to, MissingKeys: missing}, nil
}

// contentAfter returns what a file of the machine will have after the changes, or nil if it is unreadable.
func (in Installer) contentAfter(changes []change, file string) []byte {
	if i := slices.IndexFunc(changes, func(c change) bool { return c.name == bundleName(file) }); i >= 0 {
		return changes[i].content
	}
	content, _ := os.ReadFile(filepath.Join(in.Root, file))
	return content
}

// bundleName returns the name that a bundle would have for a file of the machine.
func bundleName(file string) string { return strings.TrimPrefix(path.Clean(file), ConfigDir+"/") }

func errLosesKeys(keyrings string) error {
	return fmt.Errorf("the bundle lacks encryption keys of %s, and records that need them would become unreadable. Nothing has changed. "+
		"Copy that keyring into the cluster's directory and run 'cluster init', or add --overwrite", keyrings)
}

// lacksKeys reports whether a file is a keyring with key material that none of its successors has.
func lacksKeys(file []byte, successors ...[]byte) bool {
	missing := keyDigests(file)
	for _, content := range successors {
		if len(missing) == 0 {
			break
		}
		for key := range keyDigests(content) {
			delete(missing, key)
		}
	}
	return len(missing) > 0
}

// keyDigests identifies each version of a keyring's keys, without revealing it. It returns nil if the file is no keyring.
func keyDigests(file []byte) map[string]bool {
	keyring, err := kms.ParseKeyring(file)
	if err != nil {
		return nil
	}
	digests := make(map[string]bool)
	for _, key := range keyring.Keys {
		for _, version := range key.Versions {
			digests[digest([]byte(version.Material))] = true
		}
	}
	return digests
}
