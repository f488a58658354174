package sites

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// site is one `dev` node.
type site struct {
	*cluster.Cluster
	t      *testing.T
	name   string // also of its profile
	node   *cluster.Node
	peer   *site
	http   *http.Client
	api    *kinesis.Client
	isLost bool

	live map[string]*stream // by name, as last observed
	all  map[uint64]*stream // by id, including deleted streams
}

const profileFormat = `[profile %s]
region = us-east-1
aws_access_key_id = dev
aws_secret_access_key = s
services = site

[services site]
kinesis =
  endpoint_url = %s
shardstream =
  broker = %s
`

func newSite(t *testing.T, program, name string) *site {
	s := &site{Cluster: cluster.New(t, program), t: t, name: name, all: map[uint64]*stream{}}
	s.BrokerFlags = []string{"--journal-budget", "16MiB", "--disk-reserve", "64MiB", "--keep-deleted", "24h"}
	s.node = s.Add(cluster.Dev, name)
	s.http = &http.Client{Transport: &http.Transport{}, Timeout: proctest.MaxWait}
	t.Cleanup(s.http.CloseIdleConnections)
	s.api = proctest.Client(s.node.Endpoint(), s.http)

	config := filepath.Join(s.Dir, "aws-config")
	testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, profileFormat, name, s.node.Endpoint(), s.Addresses()), 0o600))
	s.Env = proctest.ClientEnv("dev", "s", "AWS_CONFIG_FILE="+config)
	return s
}

// connect lets the site mirror its peer.
func (s *site) connect(peer *site, keyring string) {
	s.peer = peer
	keysFile := filepath.Join(s.Dir, "keys.yaml")
	testkit.Must(s.t, os.WriteFile(keysFile, []byte(keys), 0o600))
	s.GatewayFlags = []string{
		"--auth", "sigv4", "--credentials", keysFile,
		"--transition-delay", "0s", "--request-timeout", "2m", "--kms-keyring", keyring,
		"--delivery-roles", proctest.SourceRoles(s.t, peer.node.Endpoint()),
	}
}

func (s *site) start() {
	cluster.Serve(s.t, s.node)
	s.isLost = false
}

func (s *site) kill() {
	s.node.End()
	s.http.CloseIdleConnections()
	s.isLost = true
}

func (s *site) wipe() {
	s.node.Wipe(s.t)
	clear(s.live)
	clear(s.all)
}

func (s *site) isMirror(name string) bool { return s.live[name] != nil && s.live[name].mirror != nil }

func (s *site) hasMirror() bool { return slices.ContainsFunc(streamNames, s.isMirror) }

func (s *site) acceptsPuts(name string) bool {
	return !s.isLost && s.live[name] != nil && !s.isMirror(name) && s.live[name].FencedMs == 0
}

func (s *site) writable() (streams []*stream) {
	for _, name := range streamNames {
		if s.acceptsPuts(name) {
			streams = append(streams, s.live[name])
		}
	}
	return streams
}

// result is the outcome of a command. The zero value stands for an event that is not a command.
type result struct {
	site           *site
	command        string
	stdout, stderr string
	status         int
}

// run runs a command as a script does, without a terminal.
func (s *site) run(command string) result {
	ctx, cancel := context.WithTimeout(s.t.Context(), proctest.MaxWait)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, s.Program, append(strings.Fields(command), "--profile", s.name)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = s.Env, &stdout, &stderr
	_ = cmd.Run() // the exit status has the result
	return result{s, command, stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// get calls the console API, which takes much less CPU time than a command.
func (s *site) get(route string, into any) error {
	ctx := s.t.Context()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.node.Endpoint()+"/_shardstream/api/"+route, nil)
	if err != nil {
		return err
	}
	key := aws.Credentials{AccessKeyID: "dev", SecretAccessKey: "s"}
	if err := v4.NewSigner().SignHTTP(ctx, key, request, fmt.Sprintf("%x", sha256.Sum256(nil)), "kinesis", "us-east-1", time.Now()); err != nil {
		return err
	}
	response, err := s.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s of %s: %s", route, s.name, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(into)
}
