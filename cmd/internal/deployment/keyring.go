package deployment

import (
	"context"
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

// keyHistory has the name of each keySource that the gateway may have used, with the keys that were seen there. An entry stays until
// the operator allows a loss, because a gateway keeps using its previous source until it restarts.
type keyHistory map[string]keySet

// add notes a source. keys is nil if its content is unknown, or should not be remembered.
func (h keyHistory) add(source string, keys keySet) {
	if source == "" {
		return
	}
	if h[source] == nil {
		h[source] = keySet{}
	}
	if keys != nil {
		delete(h[source], unknownKeys)
	}
	maps.Copy(h[source], keys)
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
	for _, source := range slices.Sorted(maps.Keys(h)) {
		switch {
		case h[source][unknownKeys]:
			loss.add("the previous keyring "+source+" is unreadable, so this command can't check that the gateway keeps its keys",
				"Restore "+source+".")
		case keys.hasAll(h[source]):
		case strings.HasPrefix(source, keyServicePrefix):
			loss.add("the gateway leaves "+source+", so records that need its keys may be unreadable with these settings",
				"Set kms-endpoint and kms-region to that service.")
		default:
			loss.add("the gateway lacks encryption keys of "+source+", so records that need them are unreadable with these settings",
				"Set kms-keyring to a keyring that has those keys.")
		}
	}
	return loss
}

// checkKeys detects that the gateway would run without keys that it has had, and returns the new history. It refuses only a
// restart and a change of a bundled keyring, because a script for 1.3.0 may copy the keyring between the installation and its
// own restart.
func (in Installer) checkKeys(ctx context.Context, gateway *server, b Bundle, last keyHistory, changes []change, warnings *Warnings) (keyHistory, error) {
	process, err := in.System.Process(ctx, gateway.unitName())
	if err != nil {
		return nil, err
	}
	next := in.nextKeySource(gateway, changes)
	history := keyHistory{}
	for source, keys := range last {
		history.add(source, keys)
	}
	configured := in.configuredKeySource(gateway, nil)
	isSwitch := configured != in.configuredKeySource(gateway, changes)
	if last == nil || isSwitch { // otherwise the history has it, unless the unit overrides it
		in.addPrevious(history, configured, isSwitch)
	}
	if running := in.keySourceOf(process.Server, nil); running != next {
		in.addPrevious(history, running, true)
	}
	in.addPresentKeys(history, next, changes)

	keys := in.keysIn(next, changes)
	loss := history.lossWith(keys)
	dropped := in.listPaths(changes, func(c change) bool { return c.losesKeys })
	if dropped != "" && !in.AllowKeyLoss { // otherwise writeFiles warns
		loss.add("the bundle lacks encryption keys of "+dropped, "Copy that keyring into the cluster's directory, and run 'cluster init'.")
	}
	_, isBundled := b.Files[bundleName(next.keyring)]
	isNew := last[next.keyring] == nil || in.isChanged(changes, next.keyring)
	switch {
	case loss.problems == nil:
		history.add(next.String(), keys)
	case in.AllowKeyLoss:
		warnings.add("%s", loss)
		history = keyHistory{}
		history.add(next.String(), keys)
	case in.Restart || isBundled && isNew || dropped != "":
		return nil, fmt.Errorf("%s. Nothing has changed. %s", loss, loss.advice())
	default:
		warnings.add("%s; see %s", loss, manualKeyring)
		history.add(next.String(), nil) // a wrong copy is not remembered, so the operator can replace it
	}
	return history, nil
}

// addPrevious notes a source that the gateway may have used. If the gateway leaves it, this is the last chance to see its keys.
func (in Installer) addPrevious(history keyHistory, source keySource, leaves bool) {
	history.add(source.String(), source.serviceKeys())
	if leaves && in.keysIn(source, nil) == nil {
		history.add(source.String(), keySet{unknownKeys: true})
	}
}

// addPresentKeys notes the keys that the history's keyrings have before the changes. It omits those of the next keyring if that
// file stays as it is.
func (in Installer) addPresentKeys(history keyHistory, next keySource, changes []change) {
	for file := range history {
		if file != next.keyring || history[file][unknownKeys] || in.isChanged(changes, file) {
			history.add(file, keysOf(in.contentAfter(nil, file)))
		}
	}
}

// checkKeysInUse covers what checkKeys can't see before a restart, such as the flags that a wrapper adds.
func (in Installer) checkKeysInUse(ctx context.Context, history keyHistory, warnings *Warnings) error {
	process, err := in.System.Process(ctx, gatewayService.unitName())
	if err != nil || process.Server == nil {
		return err
	}
	loss := history.lossWith(in.keysIn(in.keySourceOf(process.Server, nil), nil))
	switch {
	case loss.problems == nil:
	case in.AllowKeyLoss:
		warnings.add("%s", loss)
	default:
		return fmt.Errorf("the files are installed, but %s. The gateway's process has other flags or variables than its unit shows: "+
			"correct them, and run 'systemctl restart %s'", loss, gatewayService.unitName())
	}
	return nil
}

// contentAfter returns what a file of the machine will have after the changes, or nil if it is unreadable.
func (in Installer) contentAfter(changes []change, file string) []byte {
	if i := slices.IndexFunc(changes, func(c change) bool { return c.name == bundleName(file) }); i >= 0 {
		return changes[i].content
	}
	file = filepath.Join(in.Root, file)
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // a pipe or a device may never end
		return nil
	}
	content, _ := os.ReadFile(file)
	return content
}

func (in Installer) isChanged(changes []change, file string) bool {
	return !slices.Equal(in.contentAfter(nil, file), in.contentAfter(changes, file))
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
