package metadata

import (
	"maps"
	"slices"
)

// fillMaps sets the fields ByID, ByName, Names and Ledgers from those of old.
func (m *View) fillMaps(old *View) {
	m.ByID, m.ByName, m.Names, m.Ledgers = maps.Clone(old.ByID), maps.Clone(old.ByName), old.Names, old.Ledgers
	if m.ByID == nil {
		m.ByID, m.ByName = make(map[uint64]*Stream), make(map[string]*Stream)
	}
	for before, after := range m.Changes(old) {
		if before != nil {
			delete(m.ByID, before.Id)
			if m.ByName[before.Name] == before {
				delete(m.ByName, before.Name)
			}
		}
		if after != nil {
			m.ByID[after.Id], m.ByName[after.Name] = after, after
		}
	}
	if !slices.Equal(m.names[:], old.names[:]) {
		m.Names, m.Ledgers = m.StreamNames(), m.LedgerNames()
	}
}
