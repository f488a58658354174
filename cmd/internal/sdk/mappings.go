package sdk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/lambda"
	lambdatypes "github.com/aws/aws-sdk-go-v2/service/lambda/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"shardstream/admin/lag"
)

// MappingSettings has a mapping's settings, with the names and the JSON form of Lambda's API.
type MappingSettings struct {
	EventSourceArn                 string
	StartingPosition               string
	StartingPositionTimestamp      float64 `json:",omitzero"`
	BatchSize                      int
	MaximumBatchingWindowInSeconds int
	ParallelizationFactor          int
	MaximumRetryAttempts           int
	MaximumRecordAgeInSeconds      int
	BisectBatchOnFunctionError     bool
	FunctionResponseTypes          []string `json:",omitzero"`
	TumblingWindowInSeconds        int
	DestinationConfig              struct{ OnFailure struct{ Destination string } } `json:",omitzero"`
	FilterCriteria                 struct{ Filters []struct{ Pattern string } }     `json:",omitzero"`
}

// FilterCriteria returns the setting for a mapping's filters. Without patterns, it removes them.
func FilterCriteria(patterns []string) *lambdatypes.FilterCriteria {
	filters := []lambdatypes.Filter{}
	for _, pattern := range patterns {
		filters = append(filters, lambdatypes.Filter{Pattern: &pattern})
	}
	return &lambdatypes.FilterCriteria{Filters: filters}
}

// ResponseTypes returns the setting that makes a mapping read or ignore batchItemFailures.
func ResponseTypes(partialFailures bool) []lambdatypes.FunctionResponseType {
	if partialFailures {
		return []lambdatypes.FunctionResponseType{lambdatypes.FunctionResponseTypeReportBatchItemFailures}
	}
	return []lambdatypes.FunctionResponseType{}
}

// FailureDestination returns the setting for a mapping's failure records. An empty ARN removes the destination.
func FailureDestination(arn string) *lambdatypes.DestinationConfig {
	return &lambdatypes.DestinationConfig{OnFailure: &lambdatypes.OnFailure{Destination: &arn}}
}

// Mapping is an event source mapping with its last known description.
type Mapping struct {
	MappingSettings
	UUID, EventSourceMappingArn, FunctionArn, State, LastProcessingResult string
	ShardstreamStandby                                                    bool

	client *kinesis.Client
}

// Stream returns the name of the mapping's stream, or "" if its source is of another kind.
func (m *Mapping) Stream() string {
	source, _ := arn.Parse(m.EventSourceArn)
	if parts := strings.Split(source.Resource, "/"); source.Service == "kinesis" && len(parts) > 1 {
		return parts[1]
	}
	return ""
}

// Function returns the name of the mapping's function, with its qualifier if it has one.
func (m *Mapping) Function() string {
	_, name, _ := strings.Cut(m.FunctionArn, ":function:")
	return name
}

// ListMappings returns the mappings of a stream, or of all streams if stream is "".
func ListMappings(ctx context.Context, client *kinesis.Client, stream string) (all []*Mapping, err error) {
	for in := new(lambda.ListEventSourceMappingsInput); ; {
		var page struct {
			EventSourceMappings []*Mapping
			NextMarker          string
		}
		if err := callLambda(ctx, client, (*lambda.Client).ListEventSourceMappings, in, &page); err != nil {
			return nil, err
		}
		for _, m := range page.EventSourceMappings {
			m.client = client
			if m.Stream() != "" && (stream == "" || stream == m.Stream()) {
				all = append(all, m)
			}
		}
		in.Marker = &page.NextMarker
		if page.NextMarker == "" {
			slices.SortFunc(all, func(a, b *Mapping) int {
				return cmp.Or(cmp.Compare(a.Function(), b.Function()), cmp.Compare(a.Stream(), b.Stream()), cmp.Compare(a.UUID, b.UUID))
			})
			return all, nil
		}
	}
}

var mappingID = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// IsMappingID reports whether a name has the form of a mapping's UUID.
func IsMappingID(name string) bool { return mappingID.MatchString(name) }

// FindMapping returns the mapping with a UUID or an ARN, or the only mapping of a function. Only a function's name
// needs the right to list mappings.
func FindMapping(ctx context.Context, client *kinesis.Client, name string) (*Mapping, error) {
	missing := fmt.Errorf("there is no mapping %s (see 'shardstream mapping list')", name)
	if id := name[strings.LastIndexByte(name, ':')+1:]; IsMappingID(id) {
		m := &Mapping{UUID: id, client: client}
		if err := m.describe(ctx); CallCode(err) != notFound {
			return m, err
		}
		return nil, missing
	}
	all, err := ListMappings(ctx, client, "")
	if CallCode(err) == "AccessDeniedException" {
		return nil, fmt.Errorf("%w (give the mapping's UUID instead of its function)", err)
	} else if err != nil {
		return nil, err
	}
	all = OfFunction(all, name, (*Mapping).Function)
	switch len(all) {
	case 0:
		return nil, missing
	case 1:
		return all[0], nil
	}
	return nil, fmt.Errorf("function %s has %d mappings: give a UUID from 'shardstream mapping list'", name, len(all))
}

// OfFunction returns the mappings of the function with a name or an ARN. function returns a mapping's NAME[:QUALIFIER].
// If no mapping matches exactly, a name without a qualifier stands for all versions and aliases.
func OfFunction[M any](all []M, name string, function func(M) string) []M {
	if _, rest, isARN := strings.Cut(name, ":function:"); isARN {
		name = rest
	}
	var exact, qualified []M
	for _, m := range all {
		if function(m) == name {
			exact = append(exact, m)
		} else if strings.HasPrefix(function(m), name+":") {
			qualified = append(qualified, m)
		}
	}
	if exact != nil {
		return exact
	}
	return qualified
}

// CreateMapping creates a mapping, and waits until it is no longer Creating.
func CreateMapping(ctx context.Context, client *kinesis.Client, in *lambda.CreateEventSourceMappingInput, standby bool) (*Mapping, error) {
	m := &Mapping{client: client}
	if err := callLambda(ctx, client, (*lambda.Client).CreateEventSourceMapping, in, m, lambda.WithAPIOptions(markStandby(standby))); err != nil {
		return nil, err
	}
	return m, m.settle(ctx)
}

// Update changes the settings that are set in the input, and waits until the mapping has settled.
func (m *Mapping) Update(ctx context.Context, in *lambda.UpdateEventSourceMappingInput) error {
	if err := m.settle(ctx); err != nil {
		return err
	}
	m.MappingSettings = MappingSettings{} // the response omits the settings that were removed
	in.UUID = &m.UUID
	if err := callLambda(ctx, m.client, (*lambda.Client).UpdateEventSourceMapping, in, m); err != nil {
		return err
	}
	return m.settle(ctx)
}

// Delete deletes the mapping and waits until it is gone.
func (m *Mapping) Delete(ctx context.Context) error {
	err := m.settle(ctx)
	if err == nil {
		err = callLambda(ctx, m.client, (*lambda.Client).DeleteEventSourceMapping, &lambda.DeleteEventSourceMappingInput{UUID: &m.UUID}, m)
	}
	if err == nil {
		err = Await(ctx, "the mapping is still Deleting", func() (bool, error) { return false, m.describe(ctx) })
	}
	if CallCode(err) == notFound {
		return nil
	}
	return err
}

// Measure returns the mapping's lag and progress with its shards. It needs the console's API.
func (m *Mapping) Measure(ctx context.Context) (*lag.Consumer, error) {
	n := &lag.Consumer{Name: m.UUID, Stream: m.Stream(), Kind: lag.Mapping}
	if _, err := addShards(ctx, m.client, n); err != nil {
		return nil, err
	}
	return n, nil
}

// settle waits for the end of a transition, during which Lambda refuses changes.
func (m *Mapping) settle(ctx context.Context) error {
	settled := func() bool { return m.State == "Enabled" || m.State == "Disabled" }
	if settled() {
		return nil
	}
	return Await(ctx, "the mapping is still "+m.State, func() (bool, error) {
		err := m.describe(ctx)
		return settled(), err
	})
}

func (m *Mapping) describe(ctx context.Context) error {
	return callLambda(ctx, m.client, (*lambda.Client).GetEventSourceMapping, &lambda.GetEventSourceMappingInput{UUID: &m.UUID}, m)
}

// TagMapping sets tags of the mapping with an ARN.
func TagMapping(ctx context.Context, client *kinesis.Client, arn *string, tags map[string]string) error {
	return callLambda(ctx, client, (*lambda.Client).TagResource, &lambda.TagResourceInput{Resource: arn, Tags: tags}, nil)
}

// callLambda runs an operation of Lambda with the endpoint, credentials and trusted certificates of a Kinesis client.
// It decodes the response into out unless that is nil, because the SDK's types lack Shardstream's fields.
func callLambda[In, Out any](
	ctx context.Context, client *kinesis.Client, operation func(*lambda.Client, context.Context, *In, ...func(*lambda.Options)) (*Out, error),
	in *In, out any, options ...func(*lambda.Options),
) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	o := client.Options()
	recorder := &bodyRecorder{next: o.HTTPClient}
	service := lambda.New(lambda.Options{
		Region: o.Region, BaseEndpoint: o.BaseEndpoint, Credentials: o.Credentials, HTTPClient: recorder,
		Retryer: aws.NopRetryer{}, // a creation is not idempotent
	})
	_, err := operation(service, ctx, in, options...)
	if failed, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && failed.Response.Status != "" && failed.Response.Header.Get("X-Amzn-Errortype") == "" {
		return fmt.Errorf("the endpoint responds with %s: it does not serve event source mappings", failed.Response.Status)
	}
	if err != nil {
		return &CallError{Code: ErrorCode(err), Err: PlainError(err)}
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(recorder.body, out)
}
