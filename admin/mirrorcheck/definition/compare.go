package definition

import (
	"encoding/json"
	"slices"
	"strings"

	"shardstream/internal/lazy"
	"shardstream/metadata"
)

// These are the names of the settings that have an API call of their own.
const (
	Tags         = "tags"
	Policy       = "policy"
	Encryption   = "encryption"
	SizeLimit    = "size limit"
	Protection   = "deletion protection"
	Compression  = "compression"
	ShardMetrics = "shard-level metrics"
)

const (
	// PolicyRanges replaces Policy if two policies differ only in their values of aws:SourceIp. Each site may have its own
	// network, but the source may also have revoked a range.
	PolicyRanges = "IP ranges in the policy"
	// AdditionalDenies stands for the Denies in a mirror's policy that the source's policy lacks. A copy keeps them.
	AdditionalDenies = "additional Deny statements"
	// FailureDestination is a setting of a mapping.
	FailureDestination = "failure destination"
	// Schema is a setting of a channel. A copy leaves it alone, because each site has its own schema files.
	Schema = "schema"
)

// Class says how much a difference matters, and whether a copy of the settings removes it.
type Class struct {
	// Critical means that a failover would change how records are kept or processed, or who can read them.
	Critical bool
	Copyable bool
}

var (
	critical = Class{Critical: true, Copyable: true}
	minor    = Class{Copyable: true}
	// manual is for a critical setting that no update can copy.
	manual = Class{Critical: true}
	// kept is for a setting that may be specific to the mirror's site, or whose removal could expose or delete records.
	kept = Class{}
)

// Difference is a setting in which a mirror's resource differs from its counterpart.
type Difference struct {
	Setting string
	Class
}

// Pair is a resource of the source with its counterpart at the mirror.
type Pair struct {
	// Source has the policy that a copy sets, which refers to the mirror's consumers and has its AdditionalDenies.
	Source  Resource
	Local   Resource
	Missing bool // the mirror has no counterpart
	// Revoked marks a missing consumer that grants access, and that this site seems to have deleted before a failover.
	Revoked     bool
	Differences []Difference
	Hidden      []string // the settings that could not be compared
}

// Compare returns a pair for each resource of the source. It does not compare a mirror's active consumers, which a promotion does
// not affect. A consumer's ID differs between the sites, so Compare replaces the source's IDs in each policy with those of the
// counterparts. It skips the encryption and the policies if an operator has exempted the mirror from them.
func Compare(source, local Set) []Pair {
	type key struct{ kind, name string }
	counterparts := make(map[key]Resource)
	for _, r := range slices.Backward(local.Resources) {
		counterparts[key{r.Kind, r.Name}] = r
	}
	var pairs []Pair
	var ids []string
	for _, r := range source.Resources {
		counterpart, found := counterparts[key{r.Kind, r.Name}]
		pairs = append(pairs, Pair{Source: r, Local: counterpart, Missing: !found, Hidden: slices.Concat(r.Hidden, counterpart.Hidden)})
		if found && r.ID != "" {
			ids = append(ids, r.ID, counterpart.ID)
		}
	}
	toLocalIDs := strings.NewReplacer(ids...)
	for i := range pairs {
		p := &pairs[i]
		p.Revoked = p.Missing && local.HasReplaced && p.Source.PredatesPromotion && p.Source.grantsAccess()
		if p.Missing || p.Local.Active {
			continue
		}
		p.Source.Policy = toLocalIDs.Replace(p.Source.Policy)
		p.compareTags()
		if !slices.Contains(local.AcceptedLosses, metadata.LossPlaintext) {
			p.note(Encryption, critical, p.Source.Stream.KMSKey != "" && p.Local.Stream.KMSKey == "")
		}
		p.compareStream(p.Source.Stream, p.Local.Stream)
		if s, found := settingsOf[p.Source.Kind]; found {
			s.compare(p)
		}
		if slices.Contains(local.AcceptedLosses, metadata.LossPolicies) {
			p.Hidden = slices.DeleteFunc(p.Hidden, func(setting string) bool { return setting == Policy })
		} else {
			p.comparePolicy(source, local)
		}
	}
	return pairs
}

// CompareExtra returns a pair without a Source for each consumer that only the mirror has, except active ones. It skips
// the kinds of which the source's list is incomplete.
func CompareExtra(source, local Set, incomplete []string) (pairs []Pair) {
	for _, r := range local.Resources {
		if _, found := source.Find(r.Kind, r.Name); found || r.Active || slices.Contains(incomplete, r.Kind) {
			continue
		}
		p := Pair{Local: r}
		p.note(Policy, kept, r.grantsAccess())
		pairs = append(pairs, p)
	}
	return pairs
}

func haveSameARN(source, local Set) bool {
	return source.Account == local.Account && source.Stream == local.Stream
}

// NeedsCreation reports whether a copy creates the counterpart.
func (p Pair) NeedsCreation() bool { return p.Missing && !p.Revoked }

// Copyable returns the names of the differences that a copy removes, in the order in which to copy them.
func (p Pair) Copyable() (settings []string) {
	for _, d := range p.Differences {
		if d.Copyable {
			settings = append(settings, d.Setting)
		}
	}
	return settings
}

func (p *Pair) note(setting string, class Class, differs bool) {
	if differs && !slices.Contains(p.Hidden, setting) {
		p.Differences = append(p.Differences, Difference{setting, class})
	}
}

// compareTags allows the mirror to have additional tags.
func (p *Pair) compareTags() {
	differs := false
	for key, want := range p.Source.Tags {
		got, found := p.Local.Tags[key]
		differs = differs || !found || got != want
	}
	p.note(Tags, minor, differs)
}

// keepDenies adds the mirror's own Denies to a policy that a copy would set, because their removal could expose records.
// In a failback they come from the replaced stream, and only the operator knows whether the source should have them too.
func (p *Pair) keepDenies(source, local Set) {
	own := onlyIn(p.Local.Policy, p.Source.Policy, "Deny")
	if len(own) == 0 || !haveSameARN(source, local) {
		return
	}
	class := kept
	if local.HasReplaced {
		class = manual
	}
	p.Source.Policy = EncodePolicy(append(Statements(p.Source.Policy), own...))
	p.note(AdditionalDenies, class, true)
}

// comparePolicy notes how the two policies differ. A policy is copyable only between streams with the same ARN. Any other mirror
// gets only the source's restrictions, which its gateway translates. So for such a mirror, only the grants are left to compare:
// its own grants are kept, and if only the source has grants, an operator must add them by hand.
func (p *Pair) comparePolicy(sourceSet, localSet Set) {
	const sourceIP = "aws:sourceip"
	sameARN, isUnset := haveSameARN(sourceSet, localSet), p.Source.Policy == ""
	p.keepDenies(sourceSet, localSet)
	source, local := p.Source.Policy, p.Local.Policy
	switch {
	case isUnset:
		p.note(Policy, kept, p.Local.grantsAccess())
	case sameARN && canonicalPolicy(source, sourceIP) == canonicalPolicy(local, sourceIP):
		p.note(PolicyRanges, minor, canonicalPolicy(source) != canonicalPolicy(local))
	case sameARN:
		p.note(Policy, critical, true)
	case p.Local.grantsAccess():
		p.note(Policy, kept, true)
	default:
		p.note(Policy, manual, p.Source.grantsAccess())
	}
}

func (p *Pair) compareStream(source, local Stream) {
	p.note("encryption key", kept, source.KMSKey != local.KMSKey && local.KMSKey != "")
	// The size limit comes before the protection, which prevents a lower limit.
	p.note(SizeLimit, sizeLimitClass(source, local), source.MaxBytes != local.MaxBytes)
	p.note(Protection, minor, source.Protected && !local.Protected)
	p.note(Protection, kept, !source.Protected && local.Protected)
	p.note(Compression, minor, source.Compression != local.Compression)
	p.note(ShardMetrics, minor, !slices.Equal(source.ShardMetrics, local.ShardMetrics))
	p.note("retention", kept, source.RetentionHours < local.RetentionHours) // the copier adopts a longer one
	p.note("warm throughput", kept, source.WarmMiBps != local.WarmMiBps)    // a mirror rejects it
}

func sizeLimitClass(source, local Stream) Class {
	switch {
	case metadata.Tightens(source.MaxBytes, local.MaxBytes): // the mirror deletes records that the source keeps
		return critical
	case local.Protected:
		return kept
	}
	return minor
}

var arnRegion = lazy.Regexp(`arn:aws[-a-z]*:([a-z0-9]+):[-a-z0-9]*:`)

// withoutRegions removes the partitions and regions from the ARNs in a text, because a cluster ignores them.
func withoutRegions(text string) string { return arnRegion().ReplaceAllString(text, "arn::$1::") }

// canonicalJSON removes white space, and sorts the fields.
func canonicalJSON(text string) string {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var value any
	if decoder.Decode(&value) != nil {
		return text
	}
	return encode(value)
}
