package mirrorcheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/internal/ownstore/mirrorstate"
	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file shows how ready a mirror is for a failover. The mirror compares itself with its source's inventory, the list of
// the source's consumers and settings. A standby is a consumer of the mirror that follows the position of its counterpart at
// the source, and starts at the promotion. A mirror that covers its role also reports the role's streams without a mirror.

// These are the kinds of a MissingResource, besides those of metadata.Delivery.
const (
	MissingFanOut = definition.KindFanOut
	MissingTable  = "lease table"
	MissingPolicy = "policy"
)

// MissingKinds returns all kinds of a MissingResource.
func MissingKinds() (all []string) {
	for _, kind := range metadata.Kinds() {
		all = append(all, kind.Name)
	}
	return append(all, MissingFanOut, MissingTable, MissingPolicy)
}

// Counterpart says whether the source has a consumer with the kind and the name of a standby consumer.
type Counterpart string

const (
	CounterpartFound   Counterpart = "found"
	CounterpartMissing Counterpart = "missing"
	CounterpartUnknown Counterpart = "unknown" // the source has not reported consumers of that kind
)

// MirrorWithStandbys is like MirrorOf, and adds what the comparisons with the source have found. deliveries are those of the mirror.
func MirrorWithStandbys(s *metadata.Stream, deliveries []metadata.Delivery, saved mirrorstate.SavedMirror, err error, nowMs int64) *Mirror {
	m := MirrorOf(s, saved, err, nowMs)
	inventory := saved.GetInventory()
	m.addConsumers(s, deliveries, inventory)
	for _, lack := range inventory.GetLacks() {
		m.Lacks = append(m.Lacks, MissingResource{Kind: lack.Kind, Name: lack.Name, Fix: m.fixFor(lack, inventory.Settings != nil)})
	}
	m.LacksUnknown = m.whyLacksUnknown(inventory)
	m.UnassignedTables = inventory.GetUnassignedTables()
	m.addSettings(inventory)
	if c := saved.GetCoverage(); c != nil && m.CoversRole && m.Gateway != "" {
		m.Coverage = &MirrorCoverage{AtMs: c.AtMs, Count: c.Count, Streams: c.Streams, Error: c.Error.GetText()}
		if c.Count > 0 {
			m.Coverage.Fix = CreateMirrorCommand("--all", m.Role)
		}
	}
	if m.Gateway == "" { // the mirror has a trouble already, or has not started
		return m
	}
	if m.Error == "" && m.LagSeconds <= m.limitSeconds() { // otherwise the mirror's trouble explains old positions
		m.findStalledStandby(inventory.GetError())
	}
	if m.CoversRole {
		m.findIncomplete(inventory.GetError())
		m.findUnprotected()
	}
	return m
}

// CreateMirrorCommand returns the command that creates the mirror of a stream. streams is a name, or --all.
func CreateMirrorCommand(streams, role string) string {
	return "shardstream mirror create " + streams + " --role " + role
}

// Title returns the kind and the name of the standby consumer.
func (s MirrorStandby) Title() string { return strings.TrimSpace(s.Kind + " " + s.Name) }

// Title returns the kind and the name of what the mirror lacks.
func (l MissingResource) Title() string { return strings.TrimSpace(l.Kind + " " + l.Name) }

func (m *Mirror) standbyOf(d metadata.Delivery, inventory *pb.MirrorInventory) MirrorStandby {
	followedMs, hasCounterpart := inventory.GetFollowedMs()[d.ID]
	s := MirrorStandby{Kind: d.Kind, Name: d.Name, Counterpart: CounterpartUnknown, Paused: d.Paused, FollowedMs: followedMs, Trimmed: d.Trimmed}
	if d.Name != "" {
		s.ID = d.ID
	}
	if !hasCounterpart {
		s.Carried = carriedOf(d.Carried)
	}
	if followedMs != 0 {
		s.AgeSeconds = float64(max(0, m.NowMs-followedMs)) / 1000
	}
	if slices.Contains(inventory.GetWithoutCounterpart(), d.ID) {
		s.Counterpart, s.Error = CounterpartMissing, "the source has no "+d.Kind+" of this name"
		return s
	}
	if hasCounterpart {
		s.Counterpart = CounterpartFound
	}
	if e := inventory.GetError(); followedMs < e.GetSinceMs() {
		s.Error = e.GetText()
	} else if !hasCounterpart && slices.Contains(inventory.GetUnknown(), d.Kind) {
		s.Error = "the source does not report its " + d.Kind + "s"
	}
	return s
}

// fixFor returns the command that gives the mirror what it lacks. Words in capitals stand for values that only the source has.
func (m *Mirror) fixFor(lack *pb.MirrorLack, sourceReportsSettings bool) string {
	name := cmp.Or(lack.Name, "NAME")
	switch {
	case lack.Kind == MissingTable:
		return "shardstream mirror update " + m.Stream + " --add-leases " + name
	case sourceReportsSettings: // as each source does that reports mappings, queues or channels
		return m.copySettingsCommand()
	case lack.Kind == MissingFanOut:
		return "aws kinesis register-stream-consumer --consumer-name " + name + " --stream-arn MIRROR_ARN"
	}
	return "aws kinesis put-resource-policy --resource-arn MIRROR_ARN --policy file://POLICY"
}

func (m *Mirror) whyLacksUnknown(inventory *pb.MirrorInventory) string {
	age := time.Duration(m.NowMs-inventory.GetAtMs()) * time.Millisecond
	switch e := inventory.GetError(); {
	case m.Problem != "":
		return m.Problem
	case e != nil && (inventory.AtMs < e.SinceMs || age > mirrorSlack):
		return e.Text
	case inventory.GetAtMs() == 0:
		return "no gateway has compared the mirror with its source yet"
	case age > mirrorSlack:
		return fmt.Sprintf("the last comparison with the source is %v old", age.Round(time.Second))
	case slices.Equal(inventory.Unknown, []string{MissingTable}):
		return "the source can't tell whether a lease table belongs to this stream, or does not show all tables to the role's key. " +
			"If 'shardstream consumers list --endpoint SOURCE_URL' shows an unknown stream, give that table the tag " + lag.StreamTag
	case len(inventory.Unknown) > 0:
		return "the source does not report all items of these kinds to the role's key: " + strings.Join(inventory.Unknown, ", ")
	}
	return ""
}

func (m *Mirror) addTrouble(reason lag.Reason, do, what string, args ...any) {
	m.Troubles = append(m.Troubles, lag.Trouble{Reason: reason, What: fmt.Sprintf(what, args...), Do: do})
}

// hasLasted reports whether attempts have failed for longer than a mirror may be behind.
func (m *Mirror) hasLasted(e *pb.MirrorError) bool {
	return e != nil && float64(m.NowMs-e.SinceMs)/1000 > m.limitSeconds()
}

// findStalledStandby reports the first standby consumer that has stopped following, or that a lasting error keeps from starting.
func (m *Mirror) findStalledStandby(e *pb.MirrorError) {
	i := slices.IndexFunc(m.Standbys, func(s MirrorStandby) bool {
		hasStopped := s.AgeSeconds > m.limitSeconds()
		hasNotStarted := s.FollowedMs == 0 && s.Counterpart != CounterpartMissing
		return hasStopped || (hasNotStarted && m.hasLasted(e))
	})
	if i < 0 {
		return
	}
	s := m.Standbys[i]
	do := "fix the cause, or a failover repeats the work since its last position; see shardstream mirror status " + m.Stream
	if s.Counterpart == CounterpartMissing {
		do = "create the " + s.Kind + " at the source again, or delete the standby with 'shardstream " + s.Kind + " delete'"
	}
	m.addTrouble(lag.Stalled, do, "has a standby %s that does not follow the source: %s", s.Title(), cmp.Or(s.Error, "its position is old"))
}

// findIncomplete reports what the source has and the mirror lacks, or has with a critical difference.
func (m *Mirror) findIncomplete(e *pb.MirrorError) {
	switch status := "shardstream mirror status " + m.Stream; {
	case len(m.Lacks) == 1:
		m.addTrouble(lag.Incomplete, m.Lacks[0].Fix, "lacks the source's %s", m.Lacks[0].Title())
	case len(m.Lacks) > 1:
		m.addTrouble(lag.Incomplete, "run the commands that "+status+" shows", "lacks the source's %s, and %d more", m.Lacks[0].Title(), len(m.Lacks)-1)
	case len(m.Differences) > 0 && m.Differences[0].Critical:
		m.addTrouble(lag.Incomplete, m.Differences[0].Fix, "differs from its source in %s", m.Differences[0].Title())
	case m.Error == "" && m.hasLasted(e) && m.LacksUnknown == e.Text:
		m.addTrouble(lag.Incomplete, "fix the cause, and see "+status, "can't list the source's consumers: %s", e.Text)
	}
}

// findUnprotected reports streams of the source's site that have no mirror.
func (m *Mirror) findUnprotected() {
	c := cmp.Or(m.Coverage, &MirrorCoverage{})
	table := slices.IndexFunc(m.Tables, func(t MirrorTable) bool { return len(t.Unmirrored) > 0 })
	switch {
	case c.Error != "":
		m.addTrouble(lag.Unprotected, "fix the cause; the role's key needs the permission ListStreams", "can't list the streams of its role: %s", c.Error)
	case len(c.Streams) > 0:
		m.addTrouble(lag.Unprotected, c.Fix, "covers a role that has %s without a mirror, such as %s", words.Plural(int(c.Count), "stream"), c.Streams[0])
	case table >= 0:
		t := m.Tables[table]
		m.addTrouble(lag.Unprotected, CreateMirrorCommand(t.Unmirrored[0], m.Role),
			"copies the table %s, whose stream %s has no mirror", t.Name, t.Unmirrored[0])
	}
}
