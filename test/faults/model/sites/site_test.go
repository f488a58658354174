package sites

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/site"
	"shardstream/test/harness/testkit"
)

// observedSite is one `dev` node, and the streams that the model has seen there.
type observedSite struct {
	*site.Site
	t      *testing.T
	name   string // also of its profile
	peer   *observedSite
	isLost bool

	live map[string]*stream // by name, as last observed
	all  map[uint64]*stream // by id, including deleted streams
}

func newSite(t *testing.T, program, name string) *observedSite {
	s := &observedSite{Site: site.New(t, program, site.DevKey), t: t, name: name, all: map[uint64]*stream{}}
	s.BrokerFlags = []string{"--journal-budget", "16MiB", "--disk-reserve", "64MiB", "--keep-deleted", "24h"}
	s.Gateway = s.Add(cluster.Dev, name)
	s.RequireKeys(keys)
	testkit.Must(t, s.WriteFile("aws-config", s.Profile(name)))
	s.OperatorEnv = append(s.OperatorEnv, "AWS_CONFIG_FILE="+s.Path("aws-config"))
	return s
}

// connect lets the site mirror its peer.
func (s *observedSite) connect(peer *observedSite, keyring string) {
	s.peer = peer
	s.GatewayFlags = append(s.GatewayFlags, "--kms-keyring", keyring, "--delivery-roles", proctest.SourceRoles(s.t, peer.Endpoint()))
}

func (s *observedSite) start() {
	s.StartAll()
	s.isLost = false
}

func (s *observedSite) kill() {
	s.KillNodes(s.Gateway)
	s.isLost = true
}

func (s *observedSite) wipe() {
	s.Gateway.Wipe(s.t)
	clear(s.live)
	clear(s.all)
}

func (s *observedSite) isMirror(name string) bool {
	return s.live[name] != nil && s.live[name].mirror != nil
}

func (s *observedSite) hasMirror() bool { return slices.ContainsFunc(streamNames, s.isMirror) }

func (s *observedSite) acceptsPuts(name string) bool {
	return !s.isLost && s.live[name] != nil && !s.isMirror(name) && s.live[name].FencedMs == 0
}

func (s *observedSite) writable() (streams []*stream) {
	for _, name := range streamNames {
		if s.acceptsPuts(name) {
			streams = append(streams, s.live[name])
		}
	}
	return streams
}

// result is the outcome of a command. The zero value stands for an event that is not a command.
type result struct {
	site    *observedSite
	command string
	cluster.Outcome
}

// run runs a command as a script does, without a terminal.
func (s *observedSite) run(command string) result {
	ctx, cancel := context.WithTimeout(s.t.Context(), proctest.MaxWait)
	defer cancel()
	outcome, _ := s.Exec(ctx, append(strings.Fields(command), "--profile", s.name)...) // the exit status has the result
	return result{s, command, outcome}
}

// get calls the console API, which takes much less CPU time than a command.
func (s *observedSite) get(route string, into any) error {
	return s.API().Console(s.t.Context(), http.MethodGet, route, nil, into)
}
