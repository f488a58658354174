package deployment

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"shardstream/gateway/access/kms"
	"shardstream/internal/loss"
)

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

// keyHistory has the name of each keySource that a server may have used, with the keys that were seen there. An entry stays until
// the operator accepts a loss, because a server keeps using its previous source until it restarts.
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

func (h keyHistory) addAll(other keyHistory) {
	for source, keys := range other {
		h.add(source, keys)
	}
}

// keyLoss lists why a server may be unable to read stored records. It must be complete, because one name accepts all of it.
type keyLoss struct{ problems, remedies []string }

func (l *keyLoss) add(problem, remedy string) {
	l.problems = append(l.problems, problem)
	if !slices.Contains(l.remedies, remedy) {
		l.remedies = append(l.remedies, remedy)
	}
}

func (l keyLoss) String() string { return strings.Join(l.problems, "; ") }

// check returns an error unless the operator accepts the loss.
func (l keyLoss) check(accepted []string) error {
	keys := loss.Named(lostKeys, "%s. %s Accept the loss only if no record needs the missing keys", l, strings.Join(l.remedies, " "))
	return loss.Check([]loss.Loss{keys}, accepted)
}

// addMissing adds the keys of a server's history that are not among these, and reports whether there are any.
func (l *keyLoss) addMissing(role string, history keyHistory, keys keySet) bool {
	before := len(l.problems)
	for _, source := range slices.Sorted(maps.Keys(history)) {
		switch {
		case history[source][unknownKeys]:
			l.add("the previous keyring "+source+" is unreadable, so this command can't check that the "+role+" keeps its keys",
				"Restore "+source+".")
		case keys.hasAll(history[source]):
		case strings.HasPrefix(source, keyServicePrefix):
			l.add("the "+role+" leaves "+source+", so records that need its keys may be unreadable with these settings",
				"Set kms-endpoint and kms-region, or the flags and variables that override them, to that service.")
		default:
			l.add("the "+role+" lacks encryption keys of "+source+", so records that need them are unreadable with these settings",
				"Set kms-keyring, or the flag or variable that overrides it, to a keyring that has those keys.")
		}
	}
	return len(l.problems) > before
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
