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

const (
	manualKeyring   = "docs/reference/bundles.md#another-keyring"
	overwriteAdvice = "add --overwrite, which also discards your edits of this machine's files, such as keys.yaml"
)

// keySet has the digests of the versions of encryption keys.
type keySet map[string]bool

// keyHistory has the path of each keyring that the gateway may have used, with the keys that were seen there. An entry stays until
// --overwrite accepts a loss, because a gateway keeps using its previous keyring until it restarts.
type keyHistory map[string]keySet

func (h keyHistory) add(file string, keys keySet) {
	if file == "" {
		return
	}
	if h[file] == nil {
		h[file] = keySet{}
	}
	maps.Copy(h[file], keys)
}

// problemWith returns why a gateway with this keyring may be unable to read stored records, or "".
func (h keyHistory) problemWith(keyring string, keys keySet) string {
	var lacking, others []string
	hasKeys := false
	for _, file := range slices.Sorted(maps.Keys(h)) {
		hasKeys = hasKeys || len(h[file]) > 0
		if file != keyring {
			others = append(others, file)
		}
		if slices.ContainsFunc(slices.Collect(maps.Keys(h[file])), func(key string) bool { return !keys[key] }) {
			lacking = append(lacking, file)
		}
	}
	switch {
	case len(lacking) > 0:
		return "the gateway's keyring lacks encryption keys of " + strings.Join(lacking, " and ") +
			", so records that need them are unreadable with these settings"
	case !hasKeys && len(others) > 0:
		return "the previous keyring " + others[0] + " is unreadable, so this command can't check that the gateway keeps all encryption keys"
	}
	return ""
}

// checkKeyring detects that the gateway would run without keys that it has had, and returns the new history. It refuses only a
// restart and a bundled keyring, because a script for 1.3.0 may copy the keyring between the installation and its own restart.
func (in Installer) checkKeyring(gateway *server, b Bundle, last keyHistory, changes []change, warnings *Warnings) (keyHistory, error) {
	config := path.Join(ConfigDir, GatewayConfig)
	previous := gatewayService.setting(in.contentAfter(nil, config), "kms-keyring")
	setting := gatewayService.setting(in.contentAfter(changes, config), "kms-keyring")
	keyring := *cmp.Or(gateway.report.Keyring, &setting)
	content := in.contentAfter(changes, keyring)
	keys := keysOf(content)

	history := keyHistory{}
	for file, seen := range last {
		history.add(file, seen)
	}
	if last == nil || previous != setting { // otherwise the history has it, unless a variable overrides it
		history.add(previous, nil)
	}
	for file := range history {
		// A wrong copy of the keyring itself is not remembered, so the operator can replace it.
		if present := in.contentAfter(nil, file); file != keyring || !slices.Equal(present, content) {
			history.add(file, keysOf(present))
		}
	}

	problem := history.problemWith(keyring, keys)
	bundled, isBundled := b.Files[bundleName(keyring)]
	isBundled = isBundled && slices.Equal(bundled, content)
	isForced := in.Overwrite || in.TakeOver
	mayBeCopiedLater := keyring != "" && keys == nil && !in.Restart
	switch {
	case problem == "":
		history.add(keyring, keys)
	case isForced && !mayBeCopiedLater:
		warnings.add("%s", problem)
		history = keyHistory{}
		history.add(keyring, keys)
	case !isForced && (in.Restart || isBundled):
		return nil, fmt.Errorf("%s. Nothing has changed. Set kms-keyring to a keyring that has those keys. "+
			"If no record needs a missing key, %s", problem, overwriteAdvice)
	default:
		warnings.add("%s; see %s", problem, manualKeyring)
		history.add(keyring, nil)
	}
	return history, nil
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
		"Copy that keyring into the cluster's directory and run 'cluster init', or %s", keyrings, overwriteAdvice)
}

// lacksKeys reports whether a file is a keyring with key material that none of its successors has.
func lacksKeys(file []byte, successors ...[]byte) bool {
	missing := keysOf(file)
	for _, content := range successors {
		if len(missing) == 0 {
			break
		}
		for key := range keysOf(content) {
			delete(missing, key)
		}
	}
	return len(missing) > 0
}

// keysOf returns nil if the file is no keyring.
func keysOf(file []byte) keySet {
	keyring, err := kms.ParseKeyring(file)
	if err != nil {
		return nil
	}
	keys := keySet{}
	for _, key := range keyring.Keys {
		for _, version := range key.Versions {
			keys[digest([]byte(version.Material))] = true
		}
	}
	return keys
}
