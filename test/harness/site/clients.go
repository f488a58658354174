package site

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// Endpoint returns the URL of the Kinesis API.
func (s *Site) Endpoint() string {
	if s.CAFile != "" {
		return "https://" + s.Gateway.API
	}
	return s.Gateway.Endpoint()
}

// Via returns the same site for clients that call another gateway.
func (s Site) Via(gateway *cluster.Node) *Site {
	s.Gateway = gateway
	return &s
}

// Client returns an SDK client that by default does not retry. See [proctest.Retrying].
func (s *Site) Client(options ...func(*kinesis.Options)) *kinesis.Client {
	sign := func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(s.key.ID, s.key.Secret, "")
	}
	return proctest.Client(s.Endpoint(), s.HTTP, append(options, sign)...)
}

// API returns a client for the calls that the SDK lacks.
func (s *Site) API() proctest.API {
	return proctest.API{Endpoint: s.Endpoint(), AccessKey: s.key.ID, SecretKey: s.key.Secret, HTTP: s.HTTP}
}

// CreateLeaseTable creates a table whose hash key is a string. Unless stream is empty, a tag assigns the table to that stream.
func (s *Site) CreateLeaseTable(name, key, stream string) error {
	type object = map[string]any
	table := object{
		"TableName": name, "BillingMode": "PAY_PER_REQUEST",
		"KeySchema":            []object{{"AttributeName": key, "KeyType": "HASH"}},
		"AttributeDefinitions": []object{{"AttributeName": key, "AttributeType": "S"}},
	}
	if stream != "" {
		table["Tags"] = []object{{"Key": "shardstream:stream", "Value": stream}}
	}
	return s.API().DynamoDB(s.t.Context(), "CreateTable", table, nil)
}

// Profile returns a profile for an AWS config file, with which commands reach the site's gateway and brokers.
func (s *Site) Profile(name string) string {
	var caBundle, certs string
	if s.CAFile != "" {
		caBundle = "ca_bundle = " + s.CAFile
		certs = "  certs = " + s.Path("certs/operator")
	}
	return fmt.Sprintf(profile, name, s.key.ID, s.key.Secret, caBundle, s.Endpoint(), s.Addresses(), certs)
}

const profile = `[profile %s]
region = us-east-1
aws_access_key_id = %s
aws_secret_access_key = %s
services = %[1]s
%[4]s

[services %[1]s]
kinesis =
  endpoint_url = %[5]s
shardstream =
  broker = %s
%s

`

// ClientEnv returns the environment of the site's commands, for a process that the test starts itself.
func (s *Site) ClientEnv(more ...string) []string {
	return slices.Concat(s.Env, s.OperatorEnv, s.key.env(), more)
}

// Exec runs a command with only these arguments, and returns all of its outcome.
func (s *Site) Exec(ctx context.Context, args ...string) (cluster.Outcome, error) {
	return s.RunWith(ctx, s.ClientEnv(), args...)
}

// MustRun is Exec for a command that must succeed. It returns the command's stdout.
func (s *Site) MustRun(args ...string) string {
	s.t.Helper()
	outcome, err := s.Exec(s.t.Context(), args...)
	if err != nil {
		s.t.Fatalf("%q: %v\n%s", args, err, outcome.Stdout)
	}
	return outcome.Stdout
}

// Use runs a command that calls the gateway. If the command fails, the error has its exit status and stderr.
func (s *Site) Use(ctx context.Context, args ...string) (stdout string, err error) {
	outcome, err := s.Exec(ctx, append(args, "--endpoint", s.Endpoint())...)
	return outcome.Stdout, err
}

// MustUse is Use for a command that must succeed.
func (s *Site) MustUse(args ...string) string {
	s.t.Helper()
	out, err := s.Use(s.t.Context(), args...)
	testkit.Must(s.t, err)
	return out
}

// UseJSON is like Use, and decodes what the command prints with --json.
func (s *Site) UseJSON(ctx context.Context, into any, args ...string) error {
	out, err := s.Use(ctx, append(args, "--json")...)
	return cmp.Or(err, json.Unmarshal([]byte(out), into))
}
