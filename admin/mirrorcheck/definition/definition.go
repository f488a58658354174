// Package definition describes the settings of a stream and of its consumers, and compares them between two sites.
//
// A definition has only what the API's describe calls return. It refers to functions, delivery roles and encryption keys
// by name. Their URLs and secrets stay in each site's configuration.
package definition

import "slices"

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

// Mapping has the settings of an event source mapping.
type Mapping struct {
	Function              string   `json:"function"` // with its qualifier
	Consumer              string   `json:"consumer"` // the name of its fan-out consumer, if it has one
	Enabled               bool     `json:"enabled"`
	Filters               []string `json:"filters"`
	BatchSize             uint32   `json:"batchSize"`
	BatchWindowSeconds    uint32   `json:"batchWindowSeconds"`
	TumblingWindowSeconds uint32   `json:"tumblingWindowSeconds"`
	Parallel              uint32   `json:"parallel"`
	Retries               int32    `json:"retries"`
	MaxAgeSeconds         int32    `json:"maxAgeSeconds"`
	Bisect                bool     `json:"bisect"`
	PartialFailures       bool     `json:"partialFailures"`
	OnFailure             string   `json:"onFailure"`
	Metrics               []string `json:"metrics"`
	Deaggregates          bool     `json:"deaggregates"`
}

// Queue has the settings of a queue.
type Queue struct {
	VisibilitySeconds uint32 `json:"visibilitySeconds"`
	MaxReceives       uint32 `json:"maxReceives"` // 0 if no record becomes a dead letter
}

// Channel has the settings of a channel.
type Channel struct {
	FreshnessSeconds uint32      `json:"freshnessSeconds"`
	Logging          Logging     `json:"logging"`
	Output           Output      `json:"output"`
	Destination      Destination `json:"destination"`
	// Columns is the digest of a table's columns, because a schema can have other versions under the same ARN.
	// It is empty if the site does not report it.
	Columns string `json:"columns,omitempty"`
}

// Logging is a channel's logging configuration.
type Logging struct {
	Enabled bool   `json:"enabled"`
	Group   string `json:"group"` // empty for the default
	Stream  string `json:"stream"`
}

// Output says what a channel writes.
type Output struct {
	Format          string `json:"format"`
	Compression     string `json:"compression"`
	Schema          string `json:"schema"` // an ARN
	PartitionColumn string `json:"partitionColumn"`
}

// Destination says where a channel writes. It has either a bucket or a table.
type Destination struct {
	Role   string `json:"role"`
	KMSKey string `json:"kmsKey"`

	Bucket       string `json:"bucket"`
	BucketOwner  string `json:"bucketOwner"`
	KeyTemplate  string `json:"keyTemplate"`
	StorageClass string `json:"storageClass"`

	TableBucket string `json:"tableBucket"` // an ARN
	Namespace   string `json:"namespace"`
	Table       string `json:"table"`

	DeadLetterBucket string `json:"deadLetterBucket"`
	DeadLetterOwner  string `json:"deadLetterOwner"`
	DeadLetterPrefix string `json:"deadLetterPrefix"` // empty for the default
}

// Find returns the resource with a kind and a name.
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
