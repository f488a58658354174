package deliveryroles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"go.yaml.in/yaml/v3"

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/bucket"
	"shardstream/internal/values"
	"shardstream/internal/yamlfile"
)

// This file reads the functions that event source mappings may call. The operator names them in --function, or in a role of
// the file of --delivery-roles.

// Function returns the function with this name, or nil.
func (s *Set) Function(name string) *function.Function { return s.functions[name] }

// FunctionBucket returns a bucket of a function's role. A function without a role may use the buckets
// that all roles may use. It makes no call.
func (s *Set) FunctionBucket(function, name string) (bucket.Store, error) {
	f := s.functions[function]
	if f == nil {
		return nil, fmt.Errorf("the gateway does not know the function %q", function)
	}
	r := cmp.Or(s.roles[f.Role], s.anyRole)
	if r == nil {
		return nil, errors.New("the function has no buckets: start the gateway with --delivery-endpoint, or name the function in a role of --delivery-roles")
	}
	return r.Bucket(name, "")
}

// WithFunctions returns a copy of s that also has functions without a role. Each is NAME=[PROTOCOL+]URL.
// A timeout of 0 stands for the protocol's default. Next keeps the functions.
func (s *Set) WithFunctions(list []string, timeout time.Duration) (*Set, error) {
	next := *s
	next.functions = make(map[string]*function.Function)
	maps.Copy(next.functions, s.functions)
	for _, pair := range list {
		name, url, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, errors.New("want NAME=URL, such as charge=http://127.0.0.1:9100")
		}
		c := function.Config{Name: name, URL: plainURL(url), Timeout: timeout}
		if protocol, rest, ok := strings.Cut(url, "+"); ok && !strings.ContainsAny(protocol, ":/") {
			c.Protocol, c.URL = values.Word(protocol), plainURL(rest)
		}
		if c.Protocol == "kinesis" {
			return nil, errors.New("the protocol kinesis needs a stream: name the function in a role of --delivery-roles")
		}
		f, err := function.New(c)
		if err == nil {
			err = next.add(f)
		}
		if err != nil {
			return nil, err
		}
	}
	return &next, nil
}

func (s *Set) add(f *function.Function) error {
	if s.functions[f.Name] != nil {
		return fmt.Errorf("the function %s occurs twice: a name must be unique among all roles and --function", f.Name)
	}
	s.functions[f.Name] = f
	return nil
}

// plainURL completes the short forms of a URL. It returns a wrong URL as it is.
func plainURL(address string) string {
	if url, err := values.URL(address); err == nil {
		return url
	}
	return address
}

// functionEntry is an item of a role's member functions.
type functionEntry struct {
	Name        string    `yaml:"name"`
	URL         string    `yaml:"url"`
	Protocol    yaml.Node `yaml:"protocol"`
	Timeout     string    `yaml:"timeout"`
	Concurrency yaml.Node `yaml:"concurrency"`
	Stream      string    `yaml:"stream"`
	Ordered     yaml.Node `yaml:"ordered"`
	Place       yamlfile.Position
}

// addFunctions adds the functions of a valid role, and lists those that lack a value in s.Missing.
func (s *Set) addFunctions(ctx context.Context, e entry, role string) (err error) {
	var signing aws.Config
	if len(e.Functions) > 0 && (e.AccessKey != "" || e.AWSCredentials) {
		if signing, err = e.store().AWS(ctx); err != nil {
			return fmt.Errorf("%s: %w", role, err)
		}
	}
	for i, item := range e.Functions {
		f, err := item.parse(e.ARN, signing)
		if err == nil {
			err = s.add(f)
		}
		if err == nil {
			continue
		}
		if err = item.Place.Wrap(fmt.Errorf("%s: function %d: %w", role, i+1, err)); !errors.As(err, new(missingValue)) {
			return err
		}
		s.Missing = append(s.Missing, err)
	}
	return nil
}

func (e functionEntry) parse(role string, signing aws.Config) (*function.Function, error) {
	c := function.Config{Name: e.Name, Role: role, URL: plainURL(e.URL), Stream: e.Stream, Region: signing.Region, Keys: signing.Credentials}
	var concurrency uint32
	ordered := true
	if err := cmp.Or(yamlfile.Value("protocol", e.Protocol, &c.Protocol), yamlfile.Value("concurrency", e.Concurrency, &concurrency),
		yamlfile.Value("ordered", e.Ordered, &ordered)); err != nil {
		return nil, err
	}
	c.Protocol = values.Word(c.Protocol)
	c.Concurrency = int(concurrency)
	c.Unordered = !ordered
	switch {
	case e.Name == "":
		return nil, missingValue("name is missing")
	case e.URL == "":
		return nil, missingValue("url is missing")
	case yamlfile.IsBlank(e.Protocol):
		return nil, missingValue("protocol has no value: give invoke, http, http-status, rie or kinesis")
	case yamlfile.IsBlank(e.Concurrency):
		return nil, missingValue("concurrency has no value: give a number, or remove the field")
	case !e.Concurrency.IsZero() && (concurrency < 1 || concurrency > 1000):
		return nil, errors.New("concurrency must be 1 to 1000")
	case c.Protocol == "kinesis" && e.Stream == "":
		return nil, missingValue("stream is missing")
	case c.Protocol != "kinesis" && (e.Stream != "" || !e.Ordered.IsZero()):
		return nil, missingValue("stream and ordered need protocol: kinesis")
	case c.URL == "aws" && c.Keys == nil:
		return nil, missingValue("url: aws needs keys in the role: " + wantKeys)
	}
	if e.Timeout != "" {
		var err error
		if c.Timeout, err = values.Duration(e.Timeout); err != nil || c.Timeout < time.Second {
			return nil, errors.New("timeout must be a duration of at least 1s, such as 30s or 5m")
		}
	}
	return function.New(c)
}
