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

const manualKeyring = "docs/reference/bundles.md#another-keyring"

// keySet has the digests of the versions of encryption keys. A digest covers the key's id and the version number too, because a
// stored data key refers to those.
type keySet map[string]bool

func (s keySet) hasAll(other keySet) bool {
	for key := range other {
		if !s[key] {
			return false
		}
	}
	return true
}

// unknownKeys stands in a keySet for the keys of a keyring that was gone when the setting changed.
const unknownKeys = "unknown"

// keyHistory has the path of each keyring that the gateway may have used, with the keys that were seen there. An entry stays until
// the operator allows a loss, because a gateway keeps using its previous keyring until it restarts.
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

// keyLoss lists why a gateway may be unable to read stored records. It must be complete, because one flag allows all of it.
type keyLoss struct{ problems, remedies []string }

func (l *keyLoss) add(problem, remedy string) {
	l.problems = append(l.problems, problem)
	if !slices.Contains(l.remedies, remedy) {
		l.remedies = append(l.remedies, remedy)
	}
}

func (l keyLoss) String() string { return strings.Join(l.problems, "; ") }

func (l keyLoss) advice() string {
	return strings.Join(l.remedies, " ") + " If no record needs a key that the gateway then lacks, add --allow-key-loss"
}

// lossWith returns what a gateway with only these keys would lose.
func (h keyHistory) lossWith(keys keySet) (loss keyLoss) {
	for _, file := range slices.Sorted(maps.Keys(h)) {
		switch {
		case h[file][unknownKeys]:
			loss.add("the previous keyring "+file+" is unreadable, so this command can't check that the gateway keeps its keys",
				"Restore "+file+".")
		case !keys.hasAll(h[file]):
			loss.add("the gateway's keyring lacks encryption keys of "+file+", so records that need them are unreadable with these settings",
				"Set kms-keyring to a keyring that has those keys.")
		}
	}
	return loss
}

// checkKeyring detects that the gateway would run without keys that it has had, and returns the new history. It refuses only a
// restart and a change of a bundled keyring, because a script for 1.3.0 may copy the keyring between the installation and its
// own restart.
func (in Installer) checkKeyring(gateway *server, b Bundle, last keyHistory, changes []change, warnings *Warnings) (keyHistory, error) {
	keyring := *cmp.Or(gateway.report.Keyring, new(in.keyringSetting(changes)))
	content := in.contentAfter(changes, keyring)
	keys := keysOf(content)
	history := in.updateHistory(last, keyring, changes)
	loss := history.lossWith(keys)

	_, isBundled := b.Files[bundleName(keyring)]
	isNew := last[keyring] == nil || !slices.Equal(in.contentAfter(nil, keyring), content)
	dropped := in.listPaths(changes, func(c change) bool { return c.losesKeys })
	if dropped != "" && !in.AllowKeyLoss { // otherwise writeFiles warns
		loss.add("the bundle lacks encryption keys of "+dropped, "Copy that keyring into the cluster's directory, and run 'cluster init'.")
	}
	switch {
	case loss.problems == nil:
		history.add(keyring, keys)
	case in.AllowKeyLoss:
		warnings.add("%s", loss)
		history = keyHistory{}
		history.add(keyring, keys)
	case in.Restart || isBundled && isNew || dropped != "":
		return nil, fmt.Errorf("%s. Nothing has changed. %s", loss, loss.advice())
	default:
		warnings.add("%s; see %s", loss, manualKeyring)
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
