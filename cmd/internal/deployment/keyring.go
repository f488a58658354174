package deployment

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"shardstream/gateway/access/kms"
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

// missingFrom describes the keys of a server's history that are not among these.
func (h keyHistory) missingFrom(keys keySet, role string) (problems []string) {
	for _, source := range slices.Sorted(maps.Keys(h)) {
		switch {
		case h[source][unknownKeys]:
			problems = append(problems, "the previous keyring "+source+" is unreadable, so this command can't check that the "+role+" keeps its keys")
		case keys.hasAll(h[source]):
		case strings.HasPrefix(source, keyServicePrefix):
			problems = append(problems, "the "+role+" leaves "+source+", so records that need its keys may be unreadable with these settings")
		default:
			problems = append(problems, "the "+role+" lacks encryption keys of "+source+", so records that need them are unreadable with these settings")
		}
	}
	return problems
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
