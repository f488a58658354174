// Package mirrorcheck reports whether mirrors are ready for a failover. It derives a mirror's status from the metadata and
// from what the copier has saved (status.go, inventory.go), and the risks that the failover drill lists (drill.go).
// It also has the messages that gateways and the mirror commands exchange (routes.go).
//
// A mirror is a read-only copy of a stream at another site, its source. A promotion makes it writable, and the drill is a dry
// run of that. A gap is a range of records that the source has deleted before their copy. A standby is a consumer of the
// mirror that follows the position of its counterpart at the source, and starts at the promotion.
//
// A mirror reads its source with the access key of a role. It covers its role if each stream of that role should have a mirror. A
// mirror can also copy lease tables, and a release makes such a copy writable, so that its application can move. In a failback, a
// mirror replaces the fenced stream from which the clients had failed over.
package mirrorcheck

import (
	"cmp"
	"context"
	"slices"
	"time"

	"shardstream/admin/lag"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// MirrorState is a stage of a mirror's life.
type MirrorState string

const (
	MirrorCreating  MirrorState = "CREATING"
	MirrorCopying   MirrorState = "COPYING"
	MirrorBroken    MirrorState = "BROKEN"
	MirrorPromoting MirrorState = "PROMOTING"
)

const (
	// mirrorFresh is the age up to which a status counts as it was saved. Otherwise the pause between two saves would look like lag.
	mirrorFresh = 5 * time.Second
	// mirrorSlack is the lag beyond two polls from which a mirror or a table is behind.
	mirrorSlack = time.Minute
)

// Mirror is the state of a mirror. Times are the cluster's, Unix ms.
type Mirror struct {
	Stream    string      `json:"stream"`
	Source    string      `json:"source"`
	Role      string      `json:"role"`
	State     MirrorState `json:"state"`
	Broken    string      `json:"broken,omitempty"` // why the copy has stopped for good
	CreatedMs int64       `json:"createdMs"`
	FromMs    int64       `json:"fromMs,omitempty"`
	PollMs    uint32      `json:"pollMs"`
	// ShardRate is the bytes a second that the copy may read from each shard. 0 means the default, and -1 no limit.
	ShardRate  int64 `json:"shardRate,omitempty"`
	CoversRole bool  `json:"coversRole,omitempty"` // each stream of the role should have a mirror
	Resumable  bool  `json:"resumable,omitempty"`  // an operator can resume the broken mirror
	// AcceptedLosses lists the protection of its source that the mirror is exempt from.
	AcceptedLosses []string `json:"acceptedLosses,omitempty"`
	// WaitsAfterRestore means that the standby mappings and channels would not start until an operator resumes deliveries.
	WaitsAfterRestore bool `json:"waitsAfterRestore,omitempty"`
	// Lockouts is set only by a gateway, because brokers evaluate no policies.
	Lockouts []Lockout `json:"lockouts,omitempty"`

	// Problem says why the status can't be read. The members below are unknown then, except for names and troubles.
	Problem string `json:"problem,omitempty"`
	Gateway string `json:"gateway,omitempty"` // empty if no gateway copies the mirror
	NowMs   int64  `json:"nowMs"`
	// LagSeconds is the time since the slowest shard last caught up, or the age of its last copied record if that is less.
	LagSeconds float64 `json:"lagSeconds"`
	// LagIsUnknown means that a shard has not reported its position yet. LagSeconds is then only a lower bound.
	LagIsUnknown bool `json:"lagIsUnknown,omitempty"`
	// SourceIsMirror means that the source is a mirror itself. LagSeconds omits its lag.
	SourceIsMirror bool `json:"sourceIsMirror,omitempty"`
	// SourceIsStalled means that the source is a mirror that does not keep up with the original stream.
	SourceIsStalled bool `json:"sourceIsStalled,omitempty"`
	// CaughtUpMs is a time at which the source had no record or shard that the mirror lacks now, or 0.
	CaughtUpMs   int64         `json:"caughtUpMs"`
	Error        string        `json:"error,omitempty"` // why attempts fail now
	ErrorSinceMs int64         `json:"errorSinceMs,omitempty"`
	Gaps         uint64        `json:"gaps"`
	ExpiredGaps  uint64        `json:"expiredGaps,omitempty"` // those of Gaps that precede the retained records
	LastGaps     []MirrorGap   `json:"lastGaps,omitempty"`
	Tables       []MirrorTable `json:"tables"`
	Troubles     []lag.Trouble `json:"troubles,omitempty"`

	// ComparedMs is when the last comparison with the source's consumers began, or 0. It is nil while the comparisons fail.
	ComparedMs  *int64       `json:"comparedMs,omitempty"`
	NonStandbys []NonStandby `json:"nonStandbys,omitempty"`

	Standbys []MirrorStandby   `json:"standbys,omitempty"`
	Lacks    []MissingResource `json:"lacks,omitempty"`
	// LacksUnknown says why Lacks may be incomplete.
	LacksUnknown string          `json:"lacksUnknown,omitempty"`
	Coverage     *MirrorCoverage `json:"coverage,omitempty"` // only one mirror of a role has it

	Differences []MirrorDifference `json:"differences,omitempty"` // those that are critical come first
	// SettingsUnknown says why Differences may be incomplete, apart from the reason in LacksUnknown.
	SettingsUnknown string `json:"settingsUnknown,omitempty"`
	TagsUnknown     bool   `json:"tagsUnknown,omitempty"`
	// UnassignedTables lists the source's uncopied lease tables that belong to no known stream. Only one mirror of a role has it.
	UnassignedTables []string `json:"unassignedTables,omitempty"`

	id string
}

// noPosition explains LagIsUnknown.
const noPosition = "a shard has not reported its position"

// AsConsumer returns the mirror's status in the form that all consumers have. Its source does not tell how many records wait.
func (m *Mirror) AsConsumer() *lag.Consumer {
	n := &lag.Consumer{Name: m.Stream, Kind: lag.MirrorKind, Stream: m.Stream, ID: m.id, Problem: m.Problem, Troubles: m.Troubles}
	if m.LagIsUnknown {
		n.Problem = cmp.Or(n.Problem, noPosition)
	}
	if n.Problem == "" {
		n.Lag = &lag.Lag{Seconds: m.LagSeconds}
	}
	if m.Gateway != "" {
		n.Workers = 1
	}
	return n
}

// MirrorStandby is a mapping, a queue or a channel that begins at the promotion.
type MirrorStandby struct {
	Kind        string      `json:"kind"`
	Name        string      `json:"name"` // empty if the caller may not see it
	ID          string      `json:"id"`
	Counterpart Counterpart `json:"counterpart"`
	Paused      bool        `json:"paused,omitempty"` // a promotion does not start it
	// FollowedMs is when it last got the position of its counterpart at the source, or 0 if it never did.
	FollowedMs int64   `json:"followedMs"`
	AgeSeconds float64 `json:"ageSeconds"` // of that position
	// Trimmed counts the records after that position that the mirror has trimmed.
	Trimmed uint64 `json:"trimmed,omitempty"`
	// Carried is empty unless the position comes from the stream that the mirror has replaced.
	Carried Carried `json:"carried,omitempty"`
	StandbyWork
	// Error says why the standby does not follow, if that is known.
	Error string `json:"error,omitempty"`
}

// MissingResource is a consumer, a lease table or a policy that the source has, and the mirror does not.
type MissingResource struct {
	Kind string `json:"kind"`
	Name string `json:"name,omitempty"` // empty for the policy, and if the caller may not see it
	Fix  string `json:"fix"`            // the command that adds it
}

// MirrorCoverage lists the streams of a role that have no mirror.
type MirrorCoverage struct {
	AtMs    int64    `json:"atMs"` // of the listing; 0 if there was none
	Count   uint32   `json:"count"`
	Streams []string `json:"streams,omitempty"` // the first ones by name
	Error   string   `json:"error,omitempty"`
	// Partial means that Count and Streams have only the streams that the caller may see.
	Partial bool   `json:"partial,omitempty"`
	Fix     string `json:"fix,omitempty"` // the command that creates the missing mirrors
}

// MirrorGap is a place at which records may have expired before their copy. A number is empty if no record is on that side.
type MirrorGap struct {
	Shard  string `json:"shard"`
	After  string `json:"after,omitempty"`
	Before string `json:"before,omitempty"`
	AtMs   int64  `json:"atMs"`
}

// MirrorTable is the state of a copied lease table.
type MirrorTable struct {
	Name     string `json:"name"`
	Released bool   `json:"released"` // clients may write to it, and the members below are not set
	// AgeSeconds is the time since the scan that the table shows. Until ScannedMs is set, it is the mirror's age.
	AgeSeconds float64 `json:"ageSeconds"`
	ScannedMs  int64   `json:"scannedMs"`
	Items      uint32  `json:"items"`
	// ActiveMs is when a scan last showed a running worker at the source, or 0.
	ActiveMs int64 `json:"activeMs,omitempty"`
	// ComparedMs is when the scan began with which the last one was compared, or 0 if there was none.
	ComparedMs int64 `json:"comparedMs,omitempty"`
	// Trimmed counts the records after its checkpoints that the mirror had trimmed at the last scan.
	Trimmed uint64 `json:"trimmed,omitempty"`
	// BeforeStart means that records that are older than the mirror's FromMs may follow a checkpoint.
	BeforeStart bool `json:"beforeStart,omitempty"`
	// Unmirrored lists the streams that the table's items name, and that have no mirror.
	Unmirrored []string `json:"unmirrored,omitempty"`
	Error      string   `json:"error,omitempty"`
}

// Mirrors returns all mirrors, by name. It calls the lease store only if there are some.
func Mirrors(ctx context.Context, c lag.Cluster) []*Mirror {
	streams := sortedMirrors(c.Meta)
	if len(streams) == 0 {
		return nil
	}
	saved, err := mirrorstate.Store(c.OwnStore()).Mirrors(ctx)
	nowMs := max(c.Meta.Cluster.GetNowMs(), time.Now().UnixMilli())
	var all []*Mirror
	for _, v := range streams {
		m := MirrorWithStandbys(v, c.Meta.Deliveries(v), saved[v.Mirror.Id], err, nowMs)
		m.NoteWaitAfterRestore(c.Meta)
		all = append(all, m)
	}
	return all
}

func sortedMirrors(meta *metadata.View) []*metadata.Stream {
	return slices.SortedFunc(meta.Mirrors, func(a, b *metadata.Stream) int { return cmp.Compare(a.Name, b.Name) })
}

// MirrorOf combines a mirror's metadata with the status that its gateway has saved, or with the error of reading that status. The
// result's NowMs is the time of the save plus the status's age. nowMs counts only for a mirror without a saved status.
//
// A mirror is attended if it runs, and its status is younger than lag.HandoverTime. Only then are the saved gateway and errors
// current. While a gateway copies the mirror, the lag and the ages count up to the time of the save, or up to mirrorFresh ago if
// that is later. Otherwise they count up to the present.
func MirrorOf(v *metadata.Stream, saved mirrorstate.SavedMirror, err error, nowMs int64) *Mirror {
	s, stored := v.Stream, v.Mirror
	m := &Mirror{
		id: stored.Id, Stream: s.Name, Source: stored.Source, Role: stored.RoleArn, State: mirrorState(s), Broken: stored.Broken,
		CreatedMs: stored.CreatedMs, FromMs: stored.FromMs, PollMs: stored.PollMs, Tables: []MirrorTable{},
		ShardRate: stored.ShardRate, CoversRole: stored.CoversRole, Resumable: metadata.MirrorCanResume(stored, v.Shards),
		CaughtUpMs: saved.GetCompleteMs(), Gaps: saved.GetGaps(), LagIsUnknown: saved.GetThroughMs() == 0, SourceIsMirror: saved.GetSourceIsMirror(),
		SourceIsStalled: saved.GetInventory().GetSourceIsStalled(), AcceptedLosses: metadata.AcceptedLosses(s),
	}
	if saved.MirrorStatus == nil {
		saved.Age = time.Duration(max(0, nowMs-stored.CreatedMs)) * time.Millisecond
	}
	atMs := cmp.Or(saved.GetAtMs(), stored.CreatedMs)
	m.NowMs = atMs + saved.Age.Milliseconds()
	attended := saved.Age < lag.HandoverTime && metadata.MirrorRuns(s)
	if attended {
		m.Gateway, m.Error, m.ErrorSinceMs = saved.GetGateway(), saved.GetError().GetText(), saved.GetError().GetSinceMs()
	}
	atMs = max(atMs, m.NowMs-mirrorFresh.Milliseconds())
	if m.Gateway == "" {
		atMs = m.NowMs
	}
	since := func(ms int64) float64 { return float64(max(0, atMs-cmp.Or(ms, stored.CreatedMs))) / 1000 }
	m.LagSeconds = since(saved.GetThroughMs())
	m.ExpiredGaps = countExpiredGaps(v, saved.MirrorStatus, m.NowMs)
	for _, g := range saved.GetLastGaps() {
		m.LastGaps = append(m.LastGaps, MirrorGap{stream.ShardName(g.Shard), g.After, g.Before, g.AtMs})
	}
	for _, name := range stored.Tables {
		t := saved.GetTables()[name]
		if t.GetAddedMs() != stored.AddedMs[name] { // the status is that of an earlier copy
			t = nil
		}
		table := MirrorTable{Name: name, AgeSeconds: since(cmp.Or(t.GetScannedMs(), stored.AddedMs[name])), ScannedMs: t.GetScannedMs(), Items: t.GetItems()}
		table.ActiveMs, table.ComparedMs, table.Unmirrored = t.GetActiveMs(), t.GetComparedMs(), t.GetUnmirrored()
		table.Trimmed, table.BeforeStart = t.GetTrimmed(), t.GetBeforeStart()
		if attended {
			table.Error = t.GetError().GetText()
		}
		m.Tables = append(m.Tables, table)
	}
	for _, name := range stored.Released {
		m.Tables = append(m.Tables, MirrorTable{Name: name, Released: true})
	}
	if err != nil {
		m.Problem = err.Error()
	}
	if why := metadata.WhyWithheld(s); why != "" {
		m.addTrouble(lag.Withheld, "fix the cause, and the mirror serves its records again; to serve them under the mirror's own policies: "+
			m.exemptCommand(), "withholds its records from readers: %s", why)
	}
	m.findTroubles(attended)
	return m
}

// Withholding returns the trouble of a mirror that withholds its records, if it does.
func (m *Mirror) Withholding() (_ lag.Trouble, withholds bool) {
	i := slices.IndexFunc(m.Troubles, func(t lag.Trouble) bool { return t.Reason == lag.Withheld })
	if i < 0 {
		return lag.Trouble{}, false
	}
	return m.Troubles[i], true
}

func mirrorState(s *pb.Stream) MirrorState {
	switch {
	case s.Mirror.Promoting:
		return MirrorPromoting
	case s.Mirror.Broken != "":
		return MirrorBroken
	case s.Status == pb.StreamStatus_STREAM_STATUS_CREATING:
		return MirrorCreating
	}
	return MirrorCopying
}

// limitSeconds returns the age from which a mirror, a table or a standby consumer is behind.
func (m *Mirror) limitSeconds() float64 {
	return (mirrorSlack + 2*time.Duration(m.PollMs)*time.Millisecond).Seconds()
}

// findTroubles adds why a mirror does not follow its source, and its recent losses. It omits a lag that an error explains.
func (m *Mirror) findTroubles(attended bool) {
	status := "shardstream mirror status " + m.Stream
	keep := "keep its records, which may be the only copy, with: shardstream mirror promote " + m.Stream + " --force --accept-loss unfenced; " +
		"if you do not need them, delete the stream and create the mirror again"
	limit := m.limitSeconds()
	length := func(seconds float64) time.Duration { return time.Duration(seconds) * time.Second }
	failing := slices.IndexFunc(m.Tables, func(t MirrorTable) bool { return t.Error != "" })
	old := slices.IndexFunc(m.Tables, func(t MirrorTable) bool { return t.AgeSeconds > limit && t.Error == "" })
	switch {
	case m.State == MirrorBroken && m.Resumable:
		m.addTrouble(lag.Broken, "if the source has the copied history again: shardstream mirror update "+m.Stream+" --resume; otherwise "+keep,
			"has stopped: %s", m.Broken)
	case m.State == MirrorBroken:
		m.addTrouble(lag.Broken, keep, "has stopped permanently: %s", m.Broken)
	case m.State != MirrorCopying:
	case m.Problem != "":
		m.addTrouble(lag.Unattended, "bring back the brokers of the lease store", "has an unknown state: %s", m.Problem)
	case !attended:
		m.addTrouble(lag.Unattended, "start a gateway without --no-deliver whose --delivery-roles lets "+m.Role+" read "+m.Source, "is copied by no gateway")
	case m.Error != "":
		m.addTrouble(reasonOf(m.Error), "fix the cause, and the mirror continues; if the source is lost: shardstream mirror promote "+m.Stream+" --force",
			"fails: %s", m.Error)
	default:
		if failing >= 0 {
			m.addTrouble(lag.Failing, "fix the cause, or keep the last copy with: shardstream mirror release "+m.Stream+" "+m.Tables[failing].Name+" --force",
				"can't copy the table %s: %s", m.Tables[failing].Name, m.Tables[failing].Error)
		}
		if m.LagSeconds > limit && m.LagIsUnknown {
			m.addTrouble(lag.Behind, "see "+status, "has an unknown lag: %s for %v", noPosition, length(m.LagSeconds))
		} else if m.LagSeconds > limit {
			m.addTrouble(lag.Behind, "watch whether the lag falls: "+status+" --wait", "is %v behind its source", length(m.LagSeconds))
		} else if m.SourceIsStalled {
			m.addTrouble(lag.Behind, "see that mirror's problem: shardstream mirror list --endpoint SOURCE_URL", "has an unknown lag: its source is a stalled mirror")
		} else if old >= 0 {
			m.addTrouble(lag.Behind, "see "+status, "has a copy of the table %s that is %v old", m.Tables[old].Name, length(m.Tables[old].AgeSeconds))
		}
	}
	if n := len(m.LastGaps); n > 0 && lag.IsRecent(m.LastGaps[n-1].AtMs, m.NowMs) {
		m.addTrouble(lag.Expired, "raise the source's retention; for the positions of the gaps, see "+status,
			"may lack records of %s, which expired at the source before their copy", m.LastGaps[n-1].Shard)
	}
}
