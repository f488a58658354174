package sdk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/lag"
	"shardstream/internal/text"
)

// MappingSettings has the members of Lambda's API that a request and its answer share.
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

// StartAt sets the starting position.
func (s *MappingSettings) StartAt(p Position) {
	if s.StartingPosition = string(p.kind); !p.at.IsZero() {
		s.StartingPositionTimestamp = float64(p.at.UnixMilli()) / 1000
	}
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
	for query := ""; ; {
		var page struct {
			EventSourceMappings []*Mapping
			NextMarker          string
		}
		if err := callLambda(ctx, client, http.MethodGet, query, nil, &page); err != nil {
			return nil, err
		}
		for _, m := range page.EventSourceMappings {
			if m.client = client; m.Stream() != "" && (stream == "" || stream == m.Stream()) {
				all = append(all, m)
			}
		}
		if query = "?Marker=" + url.QueryEscape(page.NextMarker); page.NextMarker == "" {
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
		if err := m.call(ctx, http.MethodGet, nil); CallCode(err) != notFound {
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

// newMapping is the input of CreateEventSourceMapping.
type newMapping struct {
	MappingSettings
	FunctionName string
	Enabled      bool
}

// CreateMapping creates a mapping, and waits until it is no longer Creating.
func CreateMapping(ctx context.Context, client *kinesis.Client, function string, enabled bool, settings MappingSettings) (*Mapping, error) {
	m := &Mapping{client: client}
	if err := callLambda(ctx, client, http.MethodPost, "", newMapping{settings, function, enabled}, m); err != nil {
		return nil, err
	}
	return m, m.settle(ctx)
}

// SetEnabled resumes or pauses the mapping, and waits until its state says so.
func (m *Mapping) SetEnabled(ctx context.Context, enabled bool) error {
	return m.Update(ctx, map[string]any{"Enabled": enabled})
}

// Update sets fields of UpdateEventSourceMapping's input, and waits until the mapping has settled.
func (m *Mapping) Update(ctx context.Context, changes map[string]any) error {
	if err := m.settle(ctx); err != nil {
		return err
	}
	m.MappingSettings = MappingSettings{} // the response omits the settings that were removed
	if err := m.call(ctx, http.MethodPut, changes); err != nil {
		return err
	}
	return m.settle(ctx)
}

// Delete deletes the mapping and waits until it is gone.
func (m *Mapping) Delete(ctx context.Context) error {
	err := m.settle(ctx)
	if err == nil {
		err = m.call(ctx, http.MethodDelete, nil)
	}
	if err == nil {
		err = Await(ctx, "the mapping is still Deleting", func() (bool, error) { return false, m.call(ctx, http.MethodGet, nil) })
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
		err := m.call(ctx, http.MethodGet, nil)
		return settled(), err
	})
}

func (m *Mapping) call(ctx context.Context, method string, in any) error {
	return callLambda(ctx, m.client, method, "/"+url.PathEscape(m.UUID), in, m)
}

// callLambda calls a path below Lambda's mappings, with the client's endpoint, credentials and trusted certificates.
// Each of the headers gets the value true.
func callLambda(ctx context.Context, client *kinesis.Client, method, path string, in, out any, headers ...string) error {
	return callLambdaPath(ctx, client, method, "/2015-03-31/event-source-mappings"+path, in, out, headers...)
}

// callLambdaPath is like callLambda for any path of Lambda's API. With a nil out, it ignores the response's body.
func callLambdaPath(ctx context.Context, client *kinesis.Client, method, path string, in, out any, headers ...string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	o := client.Options()
	if o.BaseEndpoint == nil { // in each of AWS's partitions, the hosts of the two services differ only in their first part
		resolved, err := o.EndpointResolverV2.ResolveEndpoint(ctx, kinesis.EndpointParameters{Region: &o.Region})
		if err != nil {
			return err
		}
		o.BaseEndpoint = new(strings.Replace(resolved.URI.String(), "//kinesis", "//lambda", 1))
	}
	request, err := signedRequest(ctx, o, "lambda", method, path, in)
	if err != nil {
		return err
	}
	for _, name := range headers {
		request.Header.Set(name, "true")
	}
	response, err := o.HTTPClient.Do(request)
	if err != nil {
		return PlainError(err)
	}
	defer response.Body.Close()
	answer := json.NewDecoder(io.LimitReader(response.Body, maxDescriptionBytes))
	if response.StatusCode/100 == 2 {
		if out == nil {
			return nil
		}
		return answer.Decode(out)
	}
	var failure struct{ Message string }
	code, _, _ := strings.Cut(response.Header.Get("X-Amzn-Errortype"), ":")
	if answer.Decode(&failure) != nil || code == "" || failure.Message == "" {
		return fmt.Errorf("the endpoint responds with %s: %w", response.Status, errNoMappings)
	}
	err = errors.New(text.Printable([]byte(code + ": " + failure.Message)))
	return &CallError{Code: code, Err: explainResponse(err, code, response)}
}

var errNoMappings = errors.New("it does not serve event source mappings")
