package deployment

import (
	"strings"

	"shardstream/internal/loss"
)

// Encrypted records become unreadable if a gateway loses a master key. A key can vanish from a keyring, and a setting can
// switch to another key source (a keyring or a key service). So the receipt keeps a history for each server: every source that
// it may have used, with digests of the keys that were seen there. An installation stops unless the source that the server will
// use next has all keys of that history, or the operator accepts the loss.

// keyRecord is what a receipt remembers of one server's encryption keys.
type keyRecord struct {
	History keyHistory `json:"history"`
	// InvocationID identifies the server's latest start whose source History has seen.
	InvocationID string `json:"invocationId"`
}

// checkKeys detects that a server would run without keys that it has had, and returns the new records by role.
func (in Installer) checkKeys(servers []*server, last receipt, changes []change, warnings *Warnings) (map[string]keyRecord, error) {
	var problems []string // must be complete, because --accept-loss keys accepts all of them at once
	dropped := in.listPaths(changes, func(c change) bool { return c.losesKeys })
	if dropped != "" && !in.accepts(lostKeys) { // otherwise writeFiles warns
		problems = append(problems, "the bundle lacks encryption keys of "+dropped)
	}
	records := make(map[string]keyRecord)
	// A broker can run a gateway in its own process. If it does not after the changes, the separate gateway, which comes later
	// in servers, inherits its history.
	var inherited keyHistory
	for _, s := range servers {
		finder := keyFinder{root: in.Root, server: s}
		next := finder.sourceOfUnit(changes)
		history, keys := finder.updateHistory(last.Keys[s.role], next, changes), finder.keys(next, changes)
		history.addAll(inherited)
		if !finder.hasGateway(finder.commandOfUnit(changes), changes) {
			inherited = history
			continue
		}
		if missing := history.missingFrom(keys, s.role); missing != nil {
			problems = append(problems, missing...)
			clear(history) // the installation proceeds only if the operator accepts the loss
		}
		history.add(next.String(), keys)
		records[s.role] = keyRecord{History: history, InvocationID: s.InvocationID}
	}
	if problems == nil {
		return records, nil
	}
	missing := strings.Join(problems, "; ")
	lost := loss.Named(lostKeys, "%s. Restore the keyring, also in the cluster's directory, or correct the kms settings and the flags and "+
		"variables that override them. Accept the loss only if no record needs the missing keys", missing)
	if err := loss.Check([]loss.Loss{lost}, in.AcceptLoss); err != nil {
		return nil, err
	}
	warnings.add("%s; see docs/deploy/cluster.md#another-keyring", missing)
	return records, nil
}

// updateHistory returns the last history, extended by the source that the server has used since, and by the keys that its
// keyrings have before the changes. It skips the keyring that the server will use next if that file stays as it is, because the
// installation can't lose any of those keys. If the server leaves a keyring that is unreadable, the history gets unknownKeys
// for it.
func (f keyFinder) updateHistory(last keyRecord, next keySource, changes []change) keyHistory {
	history := keyHistory{}
	history.addAll(last.History)
	previous := f.previousSource(last)
	history.add(previous.String(), previous.serviceKeys())
	for file := range history {
		if file != next.keyring || history[file][unknownKeys] || f.isChanged(file, changes) {
			history.add(file, f.keys(keySource{keyring: file}, nil))
		}
	}
	if previous != next && f.keys(previous, nil) == nil {
		history.add(previous.String(), keySet{unknownKeys: true})
	}
	return history
}

// previousSource returns the source that the server may have used since the last installation. It derives a running process's
// source only at the first installation that sees this process. A later one would combine the process's old environment with a
// config file that the process has never read, and could find a source that was never in use.
func (f keyFinder) previousSource(last keyRecord) keySource {
	switch {
	case f.server.process.Server == nil:
		return f.sourceOfUnit(nil)
	case last.History == nil || last.InvocationID != f.server.InvocationID:
		return f.sourceOfProcess()
	}
	return keySource{keyring: f.sourceOfUnit(nil).keyring} // only a keyring can have gained keys
}
