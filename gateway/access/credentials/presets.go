package credentials

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"shardstream/internal/lazy"
)

// Preset names the permissions of a common kind of client.
type Preset string

// These are the presets. Only Admin is not limited to a list of streams.
const (
	Reader Preset = "reader"
	Writer Preset = "writer"
	KCL    Preset = "kcl"
	Admin  Preset = "admin"
)

var (
	describeActions = []string{"DescribeStream", "DescribeStreamSummary", "ListShards"}
	pollActions     = []string{"GetShardIterator", "GetRecords"}
	fanOutActions   = []string{"RegisterStreamConsumer", "DescribeStreamConsumer", "SubscribeToShard"}

	presetActions = map[Preset][]string{
		// Reader lacks fan-out, because a subscription can displace that of another application.
		Reader: slices.Concat(describeActions, pollActions),
		Writer: slices.Concat(describeActions, []string{"PutRecord", "PutRecords"}),
		KCL:    slices.Concat(describeActions, pollActions, fanOutActions, []string{"dynamodb:*", "cloudwatch:PutMetricData"}),
	}

	// applicationForm leaves room for KCL 3's suffixes, which have up to 18 characters, in a table name of 255 characters.
	applicationForm = lazy.Regexp(`^[A-Za-z0-9_.-]{3,237}$`)
)

// Key is a generated entry for the list "keys" of a credentials file.
type Key struct {
	AccessKey string   `yaml:"access-key" json:"accessKey"`
	SecretKey string   `yaml:"secret-key" json:"secretKey"`
	Tenant    string   `yaml:"tenant,omitempty" json:"tenant,omitempty"`
	Actions   []string `yaml:"actions,flow,omitempty" json:"actions,omitempty"`
	Streams   []string `yaml:"streams,flow,omitempty" json:"streams,omitempty"`
	Leases    []string `yaml:"leases,flow,omitempty" json:"leases,omitempty"`
}

// NewKey returns an access key with a random secret and the preset's actions. Without streams, the key may use all
// streams. Only the preset KCL uses the application's name.
func (p Preset) NewKey(accessKey string, streams []string, application string) (Key, error) {
	switch {
	case p != Admin && presetActions[p] == nil:
		return Key{}, fmt.Errorf("there is no preset %q", p)
	case !accessKeyForm().MatchString(accessKey):
		return Key{}, fmt.Errorf("the access key ID %q must be 1 to 128 letters, digits, '_', '.' or '-'", accessKey)
	case p == KCL && !applicationForm().MatchString(application):
		return Key{}, fmt.Errorf("the application name %q must be 3 to 237 letters, digits, '_', '.' or '-'", application)
	}
	lists := rights{Owner: accessKey, streams: streams}
	if err := lists.checkLists(); err != nil {
		return Key{}, errors.Unwrap(err) // drops the line number
	}
	key := Key{AccessKey: accessKey, SecretKey: newSecret(), Actions: slices.Clone(presetActions[p]), Streams: streams}
	if p == KCL {
		// A pattern such as billing-* would also match the tables of the application billing-eu.
		key.Leases = []string{application, application + "-CoordinatorState", application + "-WorkerMetricStats"}
	}
	return key, nil
}

// newSecret returns 160 random bits in 40 characters that need no quotes in a shell or a URL.
func newSecret() string {
	var random [20]byte
	_, _ = rand.Read(random[:]) // never fails
	return hex.EncodeToString(random[:])
}
