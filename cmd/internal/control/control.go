// Package control gives the stream and consumers commands one interface to a cluster. Behind it is a gateway, for users with
// an access key, or the brokers, for operators with a certificate. The brokers also work while no gateway runs.
package control

import (
	"context"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/arn"

	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/values"
	pb "shardstream/proto/shardstream/v1"
)

// Cluster reads and changes the streams and consumers of one cluster.
type Cluster interface {
	// Address names the gateway or the broker in a message.
	Address() string
	// IsRestricted reports whether the caller is known to see only a part of the cluster.
	IsRestricted(ctx context.Context) bool

	// Streams returns the streams that the caller may describe, with their sizes.
	Streams(e *cli.Env, needsTags bool) ([]Stream, error)
	// Describe returns all that is known about a stream.
	Describe(e *cli.Env, nameOrARN string) (*Description, error)
	// Find returns a stream for a change.
	Find(ctx context.Context, nameOrARN string) (*Target, error)

	Protect(ctx context.Context, name string, protected bool) error
	SetCompression(ctx context.Context, name string, setting pb.Compression) error
	// Fence fences or unfences one stream or all, and returns their names. fence.Name can be an ARN.
	Fence(ctx context.Context, fence *pb.FenceStream) ([]string, error)

	// Preview returns what a trim, a size limit or a shorter retention period would delete now.
	Preview(ctx context.Context, s *Target, d lag.Deletion) *lag.Preview
	// Trim deletes the records that arrived before a time.
	Trim(ctx context.Context, s *Target, before time.Time) error
	// SetMaxSize sets the size limit. 0 removes it.
	SetMaxSize(ctx context.Context, s *Target, bytes int64) error

	// Consumers measures the consumers that match a filter, whose stream can be an ARN. After an error, the list is nil or incomplete.
	Consumers(e *cli.Env, f lag.Filter) ([]*lag.Consumer, error)
	// PlanRewind changes nothing. A worker counts as stopped if it has not renewed its leases for the time idle.
	PlanRewind(ctx context.Context, f lag.Filter, to values.StreamPosition, idle time.Duration) (Rewind, error)
}

// Open returns the cluster that the flags name.
func Open(e *cli.Env, f *connect.ClusterFlags) (Cluster, error) {
	if f.UsesBrokers() {
		v, err := f.View(e.Ctx)
		return brokers{flags: f.Brokers(), view: v, region: f.Region}, err
	}
	client, err := f.Gateway(e.Ctx)
	return Gateway{Client: client, Endpoint: f.Endpoint}, err
}

// Target is a stream with the settings that a command must know before it changes them.
type Target struct {
	Name           string
	RetentionHours uint32
	Encrypted      bool

	// Unknown says why the following fields are zero. They need a gateway's HTTP API, and a permission that a change does not need.
	Unknown     error
	ID          uint64 // makes a change fail if another stream has taken the name
	MaxBytes    int64  // the size limit that is in force
	Compression string

	described *sdk.Stream // set by a Gateway
}

// Rewind is a planned rewind.
type Rewind struct {
	Steps []lag.Step
	// Apply runs the rewind, and returns the steps that it took.
	Apply func() ([]lag.Step, error)
}

// ParseStreamARN returns the parts of a stream's ARN. Any other text is a name without an account.
func ParseStreamARN(nameOrARN string) (name, account string) {
	if a, err := arn.Parse(nameOrARN); err == nil {
		if name, ok := strings.CutPrefix(a.Resource, "stream/"); ok {
			return name, a.AccountID
		}
	}
	return nameOrARN, ""
}

// NameIn returns the name of a stream in the brokers' cluster. It returns an ARN of another account
// unchanged, which then matches no stream.
func NameIn(v *health.View, nameOrARN string) string {
	if name, account := ParseStreamARN(nameOrARN); account == v.Meta.Cluster.GetAccountId() {
		return name
	}
	return nameOrARN
}
