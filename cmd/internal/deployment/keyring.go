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
	overwriteAdvice = "use --overwrite --restart, which also discards your edits of this machine's files, such as keys.yaml"
)

// keySet has the digests of the versions of encryption keys. A digest covers the key's id and the version number too, because a
// stored data key refers to those.
type keySet map[string]bool

// unknownKeys stands in a keySet for the keys of a keyring that was gone when the setting changed.
const unknownKeys = "unknown"

// keyHistory has the path of each keyring that the gateway may have used, with the keys that were seen there. An entry stays until
// a forced restart accepts a loss, because a gateway keeps using its previous keyring until it restarts.
type keyHistory map[string]keySet

// add notes a keyring. keys is nil if its content is unknown, or should not be remembered.
func (h keyHistory) add(file string, keys keySet) {
	if file == "" {
		return
	}
	if h[file] == nil {
		h[file] = keySet{}
	}
	if keys != nil {
		delete(h[file], unknownKeys)
	}
	maps.Copy(h[file], keys)
}

// problemWith returns why a gateway with these keys may be unable to read stored records, or "", and what to do then.
// It names each such keyring, because a forced restart accepts the loss of all.
func (h keyHistory) problemWith(keys keySet) (problem, remedy string) {
	var lacking, unreadable []string
	for _, file := range slices.Sorted(maps.Keys(h)) {
		for key := range h[file] {
			if key != unknownKeys && !keys[key] {
				lacking = append(lacking, file)
				break
			}
		}
		if h[file][unknownKeys] {
			unreadable = append(unreadable, file)
		}
	}
	var problems, remedies []string
	if len(lacking) > 0 {
		problems = append(problems, "the gateway's keyring lacks encryption keys of "+strings.Join(lacking, " and of ")+
			", so records that need them are unreadable with these settings")
		remedies = append(remedies, "Set kms-keyring to a keyring that has those keys.")
	}
	for _, file := range unreadable {
		problems = append(problems, "the previous keyring "+file+" is unreadable, so this command can't check that the gateway keeps its keys")
		remedies = append(remedies, "Restore "+file+".")
	}
	return strings.Join(problems, "; "), strings.Join(remedies, " ")
}

// checkKeyring detects that the gateway would run without keys that it has had, and returns the new history. It refuses only a
// restart and a new bundled keyring, because a script for 1.3.0 may copy the keyring between the installation and its own restart.
func (in Installer) checkKeyring(gateway *server, b Bundle, last keyHistory, changes []change, warnings *Warnings) (keyHistory, error) {
	keyring := *cmp.Or(gateway.report.Keyring, new(in.keyringSetting(changes)))
	content := in.contentAfter(changes, keyring)
	keys := keysOf(content)
	history := in.updateHistory(last, keyring, changes)
	problem, remedy := history.problemWith(keys)

	_, isBundled := b.Files[bundleName(keyring)]
	isNew := last[keyring] == nil || !slices.Equal(in.contentAfter(nil, keyring), content)
	isForced := in.Overwrite || in.TakeOver
	switch {
	case problem == "":
		history.add(keyring, keys)
	case isForced && in.Restart:
		warnings.add("%s", problem)
		history = keyHistory{}
		history.add(keyring, keys)
	case !isForced && (in.Restart || isBundled && isNew):
		return nil, fmt.Errorf("%s. Nothing has changed. %s If no record needs a key that the gateway then lacks, %s", problem, remedy, overwriteAdvice)
	default:
		warnings.add("%s; see %s", problem, manualKeyring)
		history.add(keyring, nil) // a wrong copy is not remembered, so the operator can replace it
	}
	return history, nil
}

// updateHistory returns the last history with the keys that its keyrings have before the changes. It omits those of the next
// keyring if that file stays as it is.
func (in Installer) updateHistory(last keyHistory, next string, changes []change) keyHistory {
	history := keyHistory{}
	for file, keys := range last {
		history.add(file, keys)
	}
	previous := in.keyringSetting(nil)
	isSwitch := previous != in.keyringSetting(changes)
	if last == nil || isSwitch { // otherwise the history has it, unless a variable overrides it
		history.add(previous, nil)
	}
	for file := range history {
		present := in.contentAfter(nil, file)
		if file != next || history[file][unknownKeys] || !slices.Equal(present, in.contentAfter(changes, file)) {
			history.add(file, keysOf(present))
		}
	}
	if isSwitch && keysOf(in.contentAfter(nil, previous)) == nil {
		history.add(previous, keySet{unknownKeys: true})
	}
	return history
}

func (in Installer) keyringSetting(changes []change) string {
	return gatewayService.setting(in.contentAfter(changes, path.Join(ConfigDir, GatewayConfig)), "kms-keyring")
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

// lacksKeys reports whether a file is a keyring with a key version that none of its successors has.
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
			keys[digest(fmt.Appendf(nil, "%s %d %s", key.ID, version.Version, version.Material))] = true
		}
	}
	return keys
}
