// Package definition describes the settings of a stream and of its consumers, and compares them between two sites.
//
// A definition has only what the API's describe calls return. It refers to functions, delivery roles and encryption keys
// by name. Their URLs and secrets stay in each site's configuration.
//
// The source is the original stream, and local is its mirror at this site. A standby is a consumer of the mirror that starts when
// the mirror is promoted in a failover. In this package, "a copy" is a run of `mirror create --with-settings`, which copies the
// source's settings and consumers to the mirror. Each difference has a Class, which says whether a copy removes it.
package definition

import (
	"slices"

	"shardstream/metadata"
	"shardstream/stream"
)

// Version increases when a release adds a setting, so that an older mirror knows that its comparison is incomplete.
const Version = 1

// These are the kinds of a Resource, besides those of metadata.Delivery.
const (
	KindStream = "stream"
	KindFanOut = "fan-out consumer"
)

// Set has the definitions of one stream at one site.
type Set struct {
	Version int    `json:"version"`
	Account string `json:"account"`
	Stream  string `json:"stream"`
	// CoversRole marks a mirror that `mirror create --all` has set up to stand in for its source.
	CoversRole bool `json:"coversRole,omitempty"`
	// HasReplaced marks a mirror that has taken over the consumers of a stream in a failback.
	HasReplaced bool `json:"hasReplaced,omitempty"`
	// AcceptedLosses lists the protection of its source that a mirror is exempt from.
	AcceptedLosses []string `json:"acceptedLosses,omitempty"`
	// Withholds marks a mirror whose policies may lack restrictions of its source.
	Withholds bool `json:"withholds,omitempty"`
	// Resources has the stream, then its fan-out consumers, and then its other consumers.
	Resources []Resource `json:"resources"`
}

// Resource is a stream or a consumer. Its counterpart at another site has the same Kind and Name.
type Resource struct {
	Kind string `json:"kind"`
	Name string `json:"name,omitempty"` // empty for the stream
	// ID is the last part of a consumer's ARN, which differs between sites.
	ID string `json:"id,omitempty"`
	// Active marks a mapping, a queue or a channel of a mirror that is not a standby.
	Active bool `json:"active,omitempty"`
	// PredatesPromotion marks a fan-out consumer or a queue that a promoted stream already had as a mirror.
	PredatesPromotion bool `json:"predatesPromotion,omitempty"`
	// Creating and Failed mark a channel whose destination has not passed its check.
	Creating bool `json:"creating,omitempty"`
	Failed   bool `json:"failed,omitempty"`

	Tags   map[string]string `json:"tags,omitempty"`
	Policy string            `json:"policy,omitempty"`
	// FormerDenies has the digests of the Denies that a promoted stream had from its source, whether or not it still has them.
	FormerDenies []string `json:"formerDenies,omitempty"`
	// Hidden lists Tags or Policy if the caller may not read them, whether or not they exist.
	Hidden []string `json:"hidden,omitempty"`

	Stream  Stream  `json:"stream,omitzero"`
	Mapping Mapping `json:"mapping,omitzero"`
	Queue   Queue   `json:"queue,omitzero"`
	Channel Channel `json:"channel,omitzero"`
}

// settingsOf has the kinds of delivery whose settings have a field in Resource.
var settingsOf = map[string]struct {
	define  func(*Resource, *metadata.View, *metadata.Stream) // sets that field
	compare func(*Pair)                                       // notes the differences in it
}{
	metadata.KindMapping: {defineMapping, compareMappings},
	metadata.KindQueue:   {defineQueue, compareQueues},
	metadata.KindChannel: {defineChannel, compareChannels},
}

// Stream has the settings of a stream in which a mirror can differ from its source.
type Stream struct {
	KMSKey         string   `json:"kmsKey"` // empty if new records are not encrypted
	MaxBytes       int64    `json:"maxBytes"`
	Protected      bool     `json:"protected"`
	Compression    string   `json:"compression"` // empty for the default
	ShardMetrics   []string `json:"shardMetrics"`
	RetentionHours uint32   `json:"retentionHours"`
	WarmMiBps      uint32   `json:"warmMiBps"`
}

func (s Set) Find(kind, name string) (_ Resource, found bool) {
	i := slices.IndexFunc(s.Resources, func(r Resource) bool { return r.Kind == kind && r.Name == name })
	if i < 0 {
		return Resource{}, false
	}
	return s.Resources[i], true
}

// MaxBytes returns the stream's size limit, or 0.
func (s Set) MaxBytes() int64 {
	r, _ := s.Find(KindStream, "")
	return r.Stream.MaxBytes
}

// ARN returns the ARN of one of the set's resources.
func (s Set) ARN(r Resource, region string) string {
	if kind, isDelivery := metadata.KindOf(r.Kind); isDelivery {
		return kind.ARN(region, s.Account, r.ID)
	}
	path := "stream/" + s.Stream
	if r.Kind == KindFanOut {
		path += "/consumer/" + r.ID
	}
	return stream.ARN("kinesis", region, s.Account, path)
}

// IsDelivery reports whether the resource has one of this release's kinds of metadata.Delivery.
func (r Resource) IsDelivery() bool {
	_, isDelivery := metadata.KindOf(r.Kind)
	return isDelivery
}

// CanHavePolicy reports whether the resource's kind has resource policies.
func (r Resource) CanHavePolicy() bool {
	kind, _ := metadata.KindOf(r.Kind)
	return r.Kind == KindStream || r.Kind == KindFanOut || kind.HasPolicy
}

// Title returns the resource's kind and name.
func (r Resource) Title() string {
	if r.Name == "" {
		return "the " + r.Kind
	}
	return r.Kind + " " + r.Name
}

// Sites is the response of the console's route POST streams/NAME/mirror/settings.
type Sites struct {
	Source Set `json:"source"`
	// Local has a stream with default settings if this cluster has no stream of the name.
	Local    Set  `json:"local"`
	IsMirror bool `json:"isMirror"` // the local stream is a mirror of the source

	// These lists have the source's lease tables that no mirror copies.
	MissingTables   []string `json:"missingTables,omitempty"`
	AmbiguousTables []string `json:"ambiguousTables,omitempty"` // they may belong to another stream

	// Incomplete lists the kinds of which the source may have items that it has not reported.
	Incomplete []string `json:"incomplete,omitempty"`
}
