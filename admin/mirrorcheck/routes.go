package mirrorcheck

import "shardstream/internal/loss"

// This file has the requests and responses of the console's routes for mirrors. Gateways and commands share them.

// Request describes a new mirror.
type Request struct {
	Role   string   `json:"role"`             // a name or an ARN
	Source string   `json:"source,omitempty"` // a name or an ARN; default: the mirror's name
	Latest bool     `json:"latest,omitempty"`
	FromMs int64    `json:"fromMs,omitempty"`
	PollMs int64    `json:"pollMs"`
	Leases []string `json:"leases,omitempty"`
	KMSKey string   `json:"kmsKey,omitempty"`

	ShardRate int64 `json:"shardRate,omitempty"`
	// CoversRole marks the mirror as one of all mirrors of its role. It then also copies the lease tables that a Shardstream source reports.
	CoversRole bool `json:"coversRole,omitempty"`
	// Replace lets the mirror replace a fenced stream, if that discards at most Discard records.
	Replace bool   `json:"replace,omitempty"`
	Discard uint64 `json:"discard,omitempty"`
	// KeepProtection lets the mirror replace a protected stream and protected lease tables. Their replacements are protected too.
	KeepProtection bool `json:"keepProtection,omitempty"`
	// WithRanges makes a comparison list the records that it counts.
	WithRanges bool `json:"withRanges,omitempty"`
	// SavedFencedMs is the FencedMs of a comparison whose records the caller has saved. Discard then counts only those never copied.
	SavedFencedMs int64 `json:"savedFencedMs,omitempty"`
	loss.Consent
}

// Change is a request to update a mirror. Absent fields stay as they are.
type Change struct {
	AddLeases    []string `json:"addLeases,omitempty"`
	RemoveLeases []string `json:"removeLeases,omitempty"`
	Replace      bool     `json:"replace,omitempty"` // an added table may discard a local one
	ShardRate    *int64   `json:"shardRate,omitempty"`
	PollMs       *int64   `json:"pollMs,omitempty"`
	CoversRole   *bool    `json:"coversRole,omitempty"`
	Resume       bool     `json:"resume,omitempty"`
}

// Updated is the response to a Request or a Change.
type Updated struct {
	*Mirror
	Warnings []string `json:"warnings,omitempty"`
}

// Wait is a request to release a table or to promote a mirror. The caller repeats it until a Step is done.
type Wait struct {
	Force bool `json:"force"` // do not wait for the source
	// KeepShards is true by default. If it is false, a reshard replaces the open shards at a promotion.
	KeepShards *bool  `json:"keepShards,omitempty"`
	SinceMs    int64  `json:"sinceMs"`         // that of the last Step; 0 in the first call
	Table      string `json:"table,omitempty"` // to release
	loss.Consent
}

// Step is the response to a Wait.
type Step struct {
	Done     bool   `json:"done"`
	SinceMs  int64  `json:"sinceMs"`
	WaitsFor string `json:"waitsFor,omitempty"`
	// Warnings report the losses that the caller has accepted, or that a lost source has caused. Only the step that makes the change has them.
	Warnings []string `json:"warnings,omitempty"`

	// The fields below belong to a promotion. Released, Gaps and Before are only in the step that has begun it.
	Shards     []LastRecord `json:"shards,omitempty"`
	KeptShards bool         `json:"keptShards,omitempty"` // the promotion has closed no shard
	Released   []string     `json:"released,omitzero"`
	Gaps       *uint64      `json:"gaps,omitempty"`   // nil if the status can't be read
	Before     *Mirror      `json:"before,omitempty"` // the mirror's last status
}

// LastRecord is the last record that a shard has copied before its promotion.
type LastRecord struct {
	Shard  string `json:"shard"`
	Number string `json:"lastSequenceNumber"` // empty if the shard has no record
}

// RoleStream is a stream of a role's source, and what this cluster has for it.
type RoleStream struct {
	Source string `json:"source"`
	Mirror string `json:"mirror,omitempty"` // the name of its mirror
	Taken  bool   `json:"taken,omitempty"`  // it has no mirror, and a stream of this cluster has its name
	// Fenced means that a fenced stream of this cluster has its name, and is not its mirror.
	Fenced bool `json:"fenced,omitempty"`
}
