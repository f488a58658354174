// Package quota defines tenants and their quotas, and counts what each tenant uses at one gateway.
// It does no I/O and has no clock: callers pass the current time.
package quota

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"

	"shardstream/internal/lazy"
	"shardstream/internal/values"
)

// Kind is one of the quotas that a tenant can have.
type Kind int

// The kinds before WriteBytes limit a tenant's streams, for all callers. The other kinds are rates,
// and limit a tenant's access keys on all streams.
const (
	Streams Kind = iota
	Shards
	Mappings
	RetentionHours
	StoredBytes
	WriteBytes
	ReadBytes
	Requests
	Kinds // the number of kinds
)

var names = [Kinds]string{
	"streams", "shards", "mappings", "retention-hours", "stored-bytes",
	"write-bytes-per-second", "read-bytes-per-second", "requests-per-second",
}

// String returns the quota's name in the credentials file, in errors and in metrics.
func (k Kind) String() string { return names[k] }

func (k Kind) IsRate() bool { return k >= WriteBytes }

// Entry is a tenant as the credentials file has it.
type Entry struct {
	Name    string            `yaml:"name"`
	Streams []string          `yaml:"streams"`
	Quotas  map[string]string `yaml:"quotas"`
}

// Tenant is a group of streams and access keys that share quotas. It is immutable.
type Tenant struct {
	Name     string
	Patterns []string     // names of its streams; a final * matches any ending
	Limits   [Kinds]int64 // 0 means no limit
}

// LimitsShards reports whether the tenant has one of the quotas that the metadata enforces.
func (t *Tenant) LimitsShards() bool { return t.Limits[Streams] > 0 || t.Limits[Shards] > 0 }

// Tenants holds all tenants of a credentials file. It is immutable, and its zero value is empty.
type Tenants struct {
	ByName   map[string]*Tenant
	patterns []pattern // sorted by prefix; no two match the same name
}

type pattern struct {
	prefix string
	wild   bool
	owner  *Tenant
}

func (p pattern) matches(name string) bool {
	return name == p.prefix || (p.wild && strings.HasPrefix(name, p.prefix))
}

// Owner returns the tenant that owns a stream name, or nil.
func (ts *Tenants) Owner(name string) *Tenant {
	// Patterns do not overlap, so only the last prefix that does not sort after the name can match.
	i := sort.Search(len(ts.patterns), func(i int) bool { return ts.patterns[i].prefix > name }) - 1
	if i < 0 || !ts.patterns[i].matches(name) {
		return nil
	}
	return ts.patterns[i].owner
}

// maxPatterns keeps the quotas below the size that the metadata accepts.
const maxPatterns = 2000

var (
	nameForm    = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)
	patternForm = lazy.Regexp(`^(\*|[A-Za-z0-9_.-]{1,128}\*?)$`)
)

// Parse checks the tenants of a credentials file. Its errors have one line.
func Parse(entries []Entry) (Tenants, error) {
	ts := Tenants{ByName: make(map[string]*Tenant)}
	for _, e := range entries {
		t, err := e.tenant()
		if err != nil {
			return ts, fmt.Errorf("tenant %q: %w", e.Name, err)
		}
		if ts.ByName[t.Name] != nil {
			return ts, fmt.Errorf("tenant %q occurs twice", t.Name)
		}
		ts.ByName[t.Name] = t
		for _, p := range t.Patterns {
			prefix, wild := strings.CutSuffix(p, "*")
			ts.patterns = append(ts.patterns, pattern{prefix, wild, t})
		}
	}
	if len(ts.patterns) > maxPatterns {
		return ts, fmt.Errorf("the tenants list more than %d streams: use patterns such as team-a-*", maxPatterns)
	}
	slices.SortStableFunc(ts.patterns, func(a, b pattern) int { return cmp.Compare(a.prefix, b.prefix) })
	for i := 1; i < len(ts.patterns); i++ {
		if a, b := ts.patterns[i-1], ts.patterns[i]; a.matches(b.prefix) {
			return ts, fmt.Errorf("stream %q matches a pattern of tenant %q and one of tenant %q: patterns must not overlap", b.prefix, a.owner.Name, b.owner.Name)
		}
	}
	return ts, nil
}

func (e Entry) tenant() (*Tenant, error) {
	if !nameForm.MatchString(e.Name) {
		return nil, errors.New("name must be 1 to 64 letters, digits, '_', '.' or '-'")
	}
	for _, p := range e.Streams {
		if !patternForm().MatchString(p) {
			return nil, fmt.Errorf("stream %q must be a name, or the beginning of a name followed by *", p)
		}
	}
	t := &Tenant{Name: e.Name, Patterns: e.Streams}
	for _, name := range slices.Sorted(maps.Keys(e.Quotas)) {
		k := Kind(slices.Index(names[:], name))
		if k < 0 {
			return nil, fmt.Errorf("quota %q is unknown: use %s", name, strings.Join(names[:], ", "))
		}
		var err error
		if t.Limits[k], err = k.parse(e.Quotas[name]); err != nil {
			return nil, err
		}
	}
	return t, e.CheckStreams()
}

// CheckStreams returns an error if the tenant has a quota that limits its streams, but lacks the field streams. An empty list is
// valid.
func (e Entry) CheckStreams() error {
	for k := range WriteBytes { // the kinds that limit streams
		if _, ok := e.Quotas[k.String()]; ok && e.Streams == nil {
			return fmt.Errorf("quota %s needs a list of the tenant's streams, such as streams: [%s-*]", k, e.Name)
		}
	}
	return nil
}

// parse parses a limit, such as 100 or 5GiB.
func (k Kind) parse(text string) (int64, error) {
	least, most := int64(1), int64(1<<30) // package throttle allows no higher rate
	want := "a number from 1 to 1073741824"
	switch k {
	case RetentionHours:
		least, want = 24, "a number of at least 24" // AWS's shortest retention
	case StoredBytes:
		most, want = math.MaxInt64, "a positive size such as 500MiB, 20GiB or 3TiB"
	case WriteBytes, ReadBytes:
		want = "a positive size such as 100KiB or 5MiB, and at most 1GiB"
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if k >= StoredBytes && k <= ReadBytes {
		n, err = values.Size(text)
	}
	if err != nil || n < least || n > most {
		return 0, fmt.Errorf("quota %s must be %s; leave it out for no limit", k, want)
	}
	return n, nil
}
