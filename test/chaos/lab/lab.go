//go:build linux

// Package lab runs clusters of real processes on a network and on disks that tests can break. Each
// broker and gateway has its own host, and the clients share a host. The package controls the
// cluster only through the command line and the network.
package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"shardstream/test/chaos/network"
)

type Config struct {
	Dir      string // for logs and data; must exist
	Program  string // the binary under test
	Brokers  int
	Gateways int
	Seed     uint64
	// Args are additional flags of each broker. Env returns additional environment
	// variables of a broker.
	Args []string
	Env  func(node string) []string
	// GatewayArgs are additional flags of each gateway.
	GatewayArgs []string
	// Insecure turns off TLS between the nodes.
	Insecure bool
	// Keyring gives the gateways a keyring, so that they can encrypt streams.
	Keyring bool
	// Disks returns a broker's disk. If Disks is nil, the disk is a plain directory.
	Disks func(node, backing string) (Disk, error)
	// Prepare, if set, runs before the processes start. It may start servers on the clients' host,
	// and add their addresses to the flags.
	Prepare func(clients *network.Host, cfg *Config)
}

// Disk holds a broker's data directory.
type Disk interface {
	Path() string // the data directory
	Close() error // called after the broker has ended
}

type Broker struct {
	*Process
	Disk Disk
}

// Lab is a cluster under test.
type Lab struct {
	Network  *network.Network
	Brokers  []*Broker
	Gateways []*Process
	Clients  *network.Host
	TLS      bool // false with Config.Insecure, or if the program has no --certs

	cfg      Config
	operator []string     // environment variables of commands
	made     int          // number of brokers that were ever added
	http     *http.Client // on the clients' host
	mu       sync.Mutex   // guards changes of Brokers
}

// DiskReserve is the free disk space below which brokers refuse puts, in bytes.
const DiskReserve = 64 << 20

// The ports are the same on each host.
const (
	grpcPort   = "7070"
	raftPort   = "7071"
	gossipPort = "7072"
	httpPort   = "7073"
	apiPort    = "4567"
)

// New starts a cluster and waits until it is healthy. The caller must close the lab.
func New(ctx context.Context, cfg Config) (*Lab, error) {
	l := &Lab{Network: network.New(cfg.Seed), cfg: cfg}
	err := l.build(ctx)
	if err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

func (l *Lab) build(ctx context.Context) error {
	clients, err := l.Network.AddHost("clients")
	if err != nil {
		return err
	}
	l.Clients = clients
	l.http = l.HTTP(30 * time.Second)
	if l.cfg.Prepare != nil {
		l.cfg.Prepare(clients, &l.cfg)
	}
	if err := l.initTLS(ctx); err != nil {
		return err
	}
	for range l.cfg.Brokers {
		if _, err := l.addBroker(ctx); err != nil {
			return err
		}
	}
	for _, b := range l.Brokers {
		b.args = append(l.brokerArgs(b), "--bootstrap-expect", fmt.Sprint(l.cfg.Brokers))
		if err := b.Start(); err != nil {
			return err
		}
	}
	if l.cfg.Keyring {
		if _, err := l.Run(ctx, "keyring", "init", l.keyring()); err != nil {
			return err
		}
	}
	for i := range l.cfg.Gateways {
		if err := l.addGateway(ctx, fmt.Sprintf("gateway-%d", i+1)); err != nil {
			return err
		}
	}
	for _, p := range l.Processes() {
		if err := p.Ready(ctx); err != nil {
			return err
		}
	}
	return l.Healthy(ctx)
}

// addBroker prepares a broker with a new name, without starting it.
func (l *Lab) addBroker(ctx context.Context) (*Broker, error) {
	l.made++
	name := fmt.Sprintf("node-%d", l.made)
	host, err := l.Network.AddHost(name)
	if err != nil {
		return nil, err
	}
	backing := filepath.Join(l.cfg.Dir, name)
	if err := os.MkdirAll(backing, 0o755); err != nil {
		return nil, err
	}
	b := &Broker{Process: l.process(name, host, "http://"+host.Address+":"+httpPort+"/readyz"), Disk: directory(backing)}
	if b.env, err = l.issue(ctx, "broker", name); err != nil {
		return nil, err
	}
	if l.cfg.Env != nil {
		b.env = append(b.env, l.cfg.Env(name)...)
	}
	if l.cfg.Disks != nil {
		if b.Disk, err = l.cfg.Disks(name, backing); err != nil {
			return nil, err
		}
	}
	l.mu.Lock()
	l.Brokers = append(l.Brokers, b)
	l.mu.Unlock()
	return b, nil
}

// AddBroker starts another broker, and returns when it has joined the cluster.
func (l *Lab) AddBroker(ctx context.Context) (*Broker, error) {
	b, err := l.addBroker(ctx)
	if err != nil {
		return nil, err
	}
	b.args = l.brokerArgs(b)
	if err := b.Start(); err != nil {
		return nil, err
	}
	return b, b.Ready(ctx)
}

// Twin prepares a process with a broker's name and settings, but on the clients' host and with another data
// directory. The caller starts and kills it.
func (l *Lab) Twin(b *Broker, dir string) *Broker {
	twin := &Broker{Process: l.process(b.Name, l.Clients, ""), Disk: b.Disk}
	twin.Log = filepath.Join(l.cfg.Dir, b.Name+"-twin.log")
	twin.env, twin.args = b.env, append(l.brokerArgs(twin), "--data-dir", dir)
	return twin
}

func (l *Lab) process(name string, host *network.Host, ready string) *Process {
	return &Process{
		Name: name, Host: host, Log: filepath.Join(l.cfg.Dir, name+".log"),
		program: l.cfg.Program, ready: ready, client: l.http,
	}
}

func (l *Lab) brokerArgs(b *Broker) []string {
	var seeds []string
	for _, other := range l.Brokers {
		seeds = append(seeds, other.Host.Address+":"+gossipPort)
	}
	a := b.Host.Address
	return append([]string{
		"broker", "--node-id", b.Name, "--data-dir", b.Disk.Path(), "--advertise", a,
		"--grpc-listen", a + ":" + grpcPort, "--raft-listen", a + ":" + raftPort, "--gossip-listen", a + ":" + gossipPort, "--http-listen", a + ":" + httpPort,
		"--join", strings.Join(seeds, ","), "--journal-budget", "67108864", "--disk-reserve", fmt.Sprint(DiskReserve),
	}, l.cfg.Args...)
}

func (l *Lab) addGateway(ctx context.Context, name string) error {
	host, err := l.Network.AddHost(name)
	if err != nil {
		return err
	}
	p := l.process(name, host, "http://"+host.Address+":"+apiPort+"/_shardstream/readyz")
	if p.env, err = l.issue(ctx, "gateway", name); err != nil {
		return err
	}
	p.env = append(p.env, insecure) // the gateway checks no signatures
	// This is no flag, because the previous release would refuse it.
	p.env = append(p.env, "SHARDSTREAM_SHUTDOWN_DELAY=0s")
	p.args = []string{
		"gateway", "--listen", host.Address + ":" + apiPort, "--brokers", l.brokers(), "--http-listen", host.Address + ":" + httpPort,
		// With a delay of 0, calls would answer after their transitions, and faults would miss those.
		"--transition-delay", "1ns", "--shutdown-timeout", "5s",
	}
	p.args = append(p.args, l.cfg.GatewayArgs...)
	if l.cfg.Keyring {
		p.args = append(p.args, "--kms-keyring", l.keyringOf(p))
		if err := l.GiveKeys(p); err != nil {
			return err
		}
	}
	l.Gateways = append(l.Gateways, p)
	return p.Start()
}

func (l *Lab) keyring() string { return filepath.Join(l.cfg.Dir, "keyring") }

func (l *Lab) keyringOf(gateway *Process) string { return l.keyring() + "-" + gateway.Name }

// TakeKeys removes the keyring of a gateway until GiveKeys. The gateway notices both within a second.
func (l *Lab) TakeKeys(gateway *Process) error { return os.Remove(l.keyringOf(gateway)) }

func (l *Lab) GiveKeys(gateway *Process) error { return os.Link(l.keyring(), l.keyringOf(gateway)) }

func (l *Lab) brokers() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var list []string
	for _, b := range l.Brokers {
		list = append(list, b.Host.Address+":"+grpcPort)
	}
	return strings.Join(list, ",")
}

// Processes returns all processes, brokers first.
func (l *Lab) Processes() []*Process {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []*Process
	for _, b := range l.Brokers {
		all = append(all, b.Process)
	}
	return append(all, l.Gateways...)
}

// Majority reports whether a gateway runs and can reach a majority of the brokers. Brokers for which
// except returns true count as unreachable. Any goroutine may call Majority.
func (l *Lab) Majority(gateway int, except func(node string) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	up := 0
	for _, b := range l.Brokers {
		if b.Active() && l.Network.Connected(l.Gateways[gateway].Host, b.Host) && !except(b.Name) {
			up++
		}
	}
	return 2*up > len(l.Brokers) && l.Gateways[gateway].Active()
}

// Endpoint returns the URL of a gateway for processes on the clients' host.
func (l *Lab) Endpoint(gateway int) string {
	return "http://" + l.Gateways[gateway%len(l.Gateways)].Host.Address + ":" + apiPort
}

// HTTP returns an HTTP client on the clients' host.
func (l *Lab) HTTP(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{
		DialContext: l.Clients.Dial, MaxIdleConnsPerHost: 64, ResponseHeaderTimeout: timeout,
	}}
}

// Run runs a command of the program on the clients' host, and returns its output.
func (l *Lab) Run(ctx context.Context, args ...string) (stdout string, err error) {
	cmd := exec.CommandContext(ctx, l.cfg.Program, args...)
	cmd.Env = append(os.Environ(), l.operator...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := l.Clients.Start(cmd); err != nil {
		return "", err
	}
	if err := cmd.Wait(); err != nil {
		return out.String(), fmt.Errorf("shardstream %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(errs.String()))
	}
	return out.String(), nil
}

// Cluster runs `shardstream cluster COMMAND` with the addresses of all brokers.
func (l *Lab) Cluster(ctx context.Context, command string, args ...string) (string, error) {
	return l.Run(ctx, append([]string{"cluster", command, "--broker", l.brokers()}, args...)...)
}

// Consumers runs `shardstream consumers COMMAND` with the addresses of all brokers.
func (l *Lab) Consumers(ctx context.Context, command string, args ...string) (string, error) {
	return l.Run(ctx, append([]string{"consumers", command, "--broker", l.brokers()}, args...)...)
}

// Status has the fields of `cluster status --json` that tests use.
type Status struct {
	Healthy bool
	Raft    struct{ Leader string }
	Nodes   []struct {
		Node, State, TLSMode    string
		Reachable               bool
		Replicas, InSync, Leads int
	}
	Shards   struct{ Total, Offline, BelowMinInSync, UnderReplicated int }
	Findings []struct{ Severity, What, Do string }
}

func (l *Lab) Status(ctx context.Context) (Status, error) {
	var s Status
	out, err := l.Cluster(ctx, "status", "--json") // fails if the cluster is not healthy
	if failed := json.Unmarshal([]byte(out), &s); failed != nil {
		return s, errors.Join(err, failed)
	}
	return s, nil
}

// shard has the fields of `stream describe --json` that tests use.
type shard struct{ Shard, Leader, Acknowledge string }

func (l *Lab) describe(ctx context.Context, stream string) ([]shard, error) {
	out, err := l.Run(ctx, "stream", "describe", stream, "--json", "--broker", l.brokers())
	if err != nil {
		return nil, err
	}
	var description struct{ ShardList []shard }
	err = json.Unmarshal([]byte(out), &description)
	return description.ShardList, err
}

// Leaders returns the leader's node for each shard of a stream.
func (l *Lab) Leaders(ctx context.Context, stream string) (map[string]string, error) {
	shards, err := l.describe(ctx, stream)
	if err != nil {
		return nil, err
	}
	leaders := make(map[string]string)
	for _, s := range shards {
		leaders[s.Shard] = s.Leader
	}
	return leaders, nil
}

// AwaitTwo waits until a shard of the stream commits on any two disks.
func (l *Lab) AwaitTwo(ctx context.Context, stream string) error {
	return poll(ctx, func(ctx context.Context) error {
		shards, err := l.describe(ctx, stream)
		if err == nil && !slices.ContainsFunc(shards, func(s shard) bool { return s.Acknowledge == "two" }) {
			return errors.New("--acknowledge two has no effect")
		}
		return err
	})
}

// Healthy waits until `cluster status` finds nothing wrong.
func (l *Lab) Healthy(ctx context.Context) error {
	var found error // the findings of the last answer
	err := poll(ctx, func(ctx context.Context) error {
		s, err := l.Status(ctx)
		if err != nil {
			return err
		}
		found = nil
		if !s.Healthy {
			found = fmt.Errorf("not healthy: %+v", s.Findings)
		}
		return found
	})
	if err != nil && found != nil {
		return fmt.Errorf("%w; before that, %w", err, found)
	}
	return err
}

func (p *Process) MetricsURL() string {
	return "http://" + p.Host.Address + ":" + httpPort + "/metrics"
}

// Metric returns the value of a metric. name includes the labels.
func (l *Lab) Metric(ctx context.Context, p *Process, name string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.MetricsURL(), nil)
	if err != nil {
		return 0, err
	}
	resp, err := l.http.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("%s has no metric %s", p.Name, name)
}

// RaftLeader returns the raft leader, nil if it is unknown.
func (l *Lab) RaftLeader(ctx context.Context) *Broker {
	s, err := l.Status(ctx)
	if err != nil {
		return nil
	}
	for _, b := range l.Brokers {
		if b.Name == s.Raft.Leader {
			return b
		}
	}
	return nil
}

// Forget kills a broker that the cluster has removed, and removes it from Brokers.
func (l *Lab) Forget(b *Broker) {
	b.Kill()
	l.mu.Lock()
	l.Brokers = slices.DeleteFunc(l.Brokers, func(other *Broker) bool { return other == b })
	l.mu.Unlock()
	_ = b.Disk.Close()
}

// Close ends all processes and the network. Logs and data stay.
func (l *Lab) Close() {
	for _, p := range l.Processes() {
		p.Kill()
	}
	for _, b := range l.Brokers {
		if b.Disk != nil {
			_ = b.Disk.Close()
		}
	}
	if l.http != nil {
		l.http.CloseIdleConnections()
	}
	l.Network.Close()
}

// directory is a Disk without faults.
type directory string

func (d directory) Path() string { return filepath.Join(string(d), "data") }
func (d directory) Close() error { return nil }
