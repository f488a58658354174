package deliveryroles

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/yamlfile"
)

// This file decides what takes effect when the file of delivery roles changes while the gateway runs.

// follow compares s with the set that it replaces, and sets s.Gains. If the file has missing values, follow instead reduces s
// to what both sets allow, so such a file can only remove roles, buckets, catalogs, sources and functions.
//
// The reason is that a typing mistake can widen a role. A stray dash in the YAML moves an entry's last fields, such as its
// limits, into a new, incomplete entry, and leaves the first entry valid without those limits.
func (s *Set) follow(old *Set) {
	gains := s.gainsOver(old)
	if len(s.Missing) == 0 {
		s.Gains = gains
		return
	}
	for _, arn := range slices.Sorted(maps.Keys(gains)) {
		s.Missing = append(s.Missing, fmt.Errorf("until the file is correct, %s does not get: %s", arn, strings.Join(gains[arn], "; ")))
	}
	for arn, r := range s.roles {
		if old.roles[arn] == nil {
			delete(s.roles, arn)
			continue
		}
		kept := *old.roles[arn]
		kept.place = r.place
		kept.buckets = common(kept.buckets, r.buckets)
		kept.sources.streams = common(kept.sources.streams, r.sources.streams)
		if r.catalog.URL == "" {
			kept.catalog = Catalog{}
		}
		s.roles[arn] = &kept
	}
	for name, f := range s.functions {
		if was := old.functions[name]; was != nil && was.Role == f.Role {
			s.functions[name] = was
		} else {
			delete(s.functions, name)
		}
	}
}

// Revoke returns a copy of s for a text that Next refuses. The copy has only the roles whose entries the text still has
// unchanged, with their functions, and lists the other roles in Missing.
func (s *Set) Revoke(text []byte) *Set {
	next := &Set{roles: make(map[string]*Role), schemas: s.schemas, functions: maps.Clone(s.functions)}
	listed := yamlfile.FindEntries(text).Digests("roles")
	for _, arn := range slices.Sorted(maps.Keys(s.roles)) {
		if r := s.roles[arn]; listed[r.place.Digest()] {
			next.roles[arn] = r
		} else {
			next.Missing = append(next.Missing, fmt.Errorf("%s is disabled until the file is correct, because it was changed or removed", arn))
		}
	}
	maps.DeleteFunc(next.functions, func(_ string, f *function.Function) bool { return f.Role != "" && next.roles[f.Role] == nil })
	return next
}

// common returns the patterns that both lists cover.
func common(a, b []string) []string {
	both := slices.Concat(a, b)
	slices.Sort(both)
	return slices.DeleteFunc(slices.Compact(both), func(p string) bool { return !covers(a, p) || !covers(b, p) })
}

// covers reports whether patterns match a name, or all names of another pattern.
func covers(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, name)
		return ok
	})
}

// gainsOver describes what s allows and old does not, by the role's ARN.
func (s *Set) gainsOver(old *Set) map[string][]string {
	gains := make(map[string][]string)
	for arn, r := range s.roles {
		was := cmp.Or(old.roles[arn], &Role{})
		for _, pattern := range r.buckets {
			if !covers(was.buckets, pattern) {
				gains[arn] = append(gains[arn], "the bucket "+pattern)
			}
		}
		for _, pattern := range r.sources.streams {
			if !covers(was.sources.streams, pattern) || r.sources.place != was.sources.place {
				gains[arn] = append(gains[arn], "the stream "+pattern+" of "+r.sources.place)
			}
		}
		if was.checkOwner && !r.checkOwner {
			gains[arn] = append(gains[arn], "buckets of any owner")
		}
		c, had := r.catalog, was.catalog
		reachesMore := reach(c) != reach(had) && reach(had) != anyWarehouse
		if c.URL != "" && (c.URL != had.URL || reachesMore) {
			gains[arn] = append(gains[arn], reach(c)+" of "+c.URL)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.functions)) {
		switch f, was := s.functions[name], old.functions[name]; {
		case was == nil || was.Role != f.Role:
			gains[f.Role] = append(gains[f.Role], "the function "+name)
		case f.Concurrency > was.Concurrency:
			gains[f.Role] = append(gains[f.Role], fmt.Sprintf("%d calls of %s at a time", f.Concurrency, name))
		}
	}
	return gains
}

const anyWarehouse = "any warehouse"

// reach describes the warehouses that a role may use in its catalog.
func reach(c Catalog) string {
	switch {
	case c.DefaultWarehouse:
		return "the default warehouse"
	case c.Warehouse != "":
		return "the warehouse " + c.Warehouse
	}
	return anyWarehouse
}
