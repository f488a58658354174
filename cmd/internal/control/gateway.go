package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/values"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Gateway is a Cluster that calls a gateway's Kinesis API and HTTP API. AWS has only the former.
type Gateway struct {
	Client   *kinesis.Client
	Endpoint string
}

// Address implements Cluster.
func (g Gateway) Address() string { return g.Endpoint }

// IsRestricted implements Cluster.
func (g Gateway) IsRestricted(ctx context.Context) bool { return sdk.IsRestricted(ctx, g.Client) }

// FindStream returns a stream as the Kinesis API describes it.
func (g Gateway) FindStream(ctx context.Context, nameOrARN string) (*sdk.Stream, error) {
	s, err := sdk.FindStream(ctx, g.Client, nameOrARN)
	if errors.Is(err, sdk.ErrNoStream) {
		err = fmt.Errorf("%w at %s (see 'shardstream stream list')", err, g.Endpoint)
	}
	return s, err
}

// Find implements Cluster.
func (g Gateway) Find(ctx context.Context, nameOrARN string) (*Target, error) {
	s, err := g.FindStream(ctx, nameOrARN)
	if err != nil {
		return nil, adviseBrokers(err)
	}
	return TargetOf(ctx, s), nil
}

// TargetOf returns the Target for a stream that a Gateway has found.
func TargetOf(ctx context.Context, s *sdk.Stream) *Target {
	o, err := s.Overview(ctx)
	// A mirror's size limit is not in force before its promotion.
	if o.MaxBytesWaits {
		o.MaxBytes = 0
	}
	return &Target{
		Name: *s.StreamName, RetentionHours: uint32(*s.RetentionPeriodHours), Encrypted: aws.ToString(s.KeyId) != "",
		Unknown: adviseBrokers(err), ID: o.ID, MaxBytes: o.MaxBytes, Compression: o.Compression, described: s,
	}
}

// adviseBrokers adds a fix to the error of a gateway that does not run, lacks the HTTP API, or does not accept the caller.
func adviseBrokers(err error) error {
	switch code := sdk.CallCode(err); {
	case sdk.IsUnreachable(err), errors.Is(err, sdk.ErrNoConsole),
		code == "UnknownRoute", code == "OperatorNeeded", code == "UnrecognizedClientException":
		return fmt.Errorf("%w; an operator can ask the brokers instead, with --broker", err)
	}
	return err
}

func streamRoute(name, action string) string { return "streams/" + url.PathEscape(name) + "/" + action }

func (g Gateway) change(ctx context.Context, route string, in map[string]any) error {
	return adviseBrokers(sdk.CallConsole(ctx, g.Client, http.MethodPut, route, in, new(struct{})))
}

// Protect implements Cluster.
func (g Gateway) Protect(ctx context.Context, name string, protected bool) error {
	return g.change(ctx, streamRoute(name, "protection"), map[string]any{"protected": protected})
}

// SetCompression implements Cluster.
func (g Gateway) SetCompression(ctx context.Context, name string, setting pb.Compression) error {
	return g.change(ctx, streamRoute(name, "compression"), map[string]any{"compression": metadata.CompressionName(setting)})
}

// Trim implements Cluster.
func (g Gateway) Trim(ctx context.Context, s *Target, before time.Time) error {
	return adviseBrokers(sdk.Trim(ctx, g.Client, s.Name, s.ID, before))
}

// SetMaxSize implements Cluster.
func (g Gateway) SetMaxSize(ctx context.Context, s *Target, bytes int64) error {
	return g.change(ctx, streamRoute(s.Name, "max-size"), map[string]any{"id": s.ID, "maxBytes": bytes})
}

// Fence implements Cluster.
func (g Gateway) Fence(ctx context.Context, fence *pb.FenceStream) ([]string, error) {
	in := map[string]any{"fenced": fence.Fenced, "stopConsumers": fence.StopConsumers}
	if fence.All {
		var response struct{ Streams []string }
		err := sdk.CallConsole(ctx, g.Client, http.MethodPut, "fence", in, &response)
		return response.Streams, adviseBrokers(err)
	}
	name, err := sdk.StreamName(ctx, g.Client, fence.Name)
	if err != nil {
		return nil, err
	}
	return []string{name}, g.change(ctx, streamRoute(name, "fence"), in)
}

// Consumers implements Cluster. Only the consumers of one name come with their shards.
func (g Gateway) Consumers(e *cli.Env, f lag.Filter) (list []*lag.Consumer, err error) {
	f.Stream, _ = ParseStreamARN(f.Stream)
	var age time.Duration
	if f.Name == "" {
		list, age, err = sdk.ListConsumers(e.Ctx, g.Client, f.Stream)
	} else {
		list, age, err = sdk.DescribeConsumers(e.Ctx, g.Client, f)
	}
	if age > 5*time.Second {
		fmt.Fprintf(e.Stderr, "note: the cluster measured this %v ago\n", age.Round(time.Second))
	}
	if err != nil && list == nil {
		return nil, adviseBrokers(err)
	}
	mirrors, mirrorsErr := sdk.ListMirrors(e.Ctx, g.Client)
	return withMirrors(list, mirrors, f), adviseBrokers(cmp.Or(err, mirrorsErr))
}

// PlanRewind implements Cluster.
func (g Gateway) PlanRewind(ctx context.Context, f lag.Filter, to values.StreamPosition, idle time.Duration) (Rewind, error) {
	f.Stream, _ = ParseStreamARN(f.Stream)
	// The first call is a dry run, which returns the plan.
	steps, err := sdk.Rewind(ctx, g.Client, f, to, idle, true)
	apply := func() ([]lag.Step, error) { return sdk.Rewind(ctx, g.Client, f, to, idle, false, steps...) }
	return Rewind{Steps: steps, Apply: apply}, adviseBrokers(err)
}
