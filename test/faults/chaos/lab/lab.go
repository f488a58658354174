//go:build linux

// Package lab runs clusters of real processes on a network and on disks that tests can break. Each
// broker and gateway has its own host, and the clients share a host. The package controls the
// cluster only through the command line and the network.
package lab

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/cluster"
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
	// Names selects the addresses that are DNS names.
	Names Names
	// LogPipes makes the servers write their output to pipes, for StallLogs.
	LogPipes bool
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

	NameServers []*NameServer // in the order of resolv.conf; nil with NoNames

	cfg   Config
	nodes *cluster.Cluster
	made  int        // number of brokers that were ever added
	mu    sync.Mutex // guards changes of Brokers

	running     sync.WaitGroup // name servers and readers of logs
	logsStalled sync.RWMutex   // locked while the logs are stalled
}

// DiskReserve is the free disk space below which brokers refuse puts, in bytes.
const DiskReserve = 64 << 20

// New starts a cluster and waits until it is healthy. The caller must close the lab.
func New(ctx context.Context, cfg Config) (*Lab, error) {
	l := &Lab{Network: network.New(cfg.Seed), cfg: cfg, nodes: &cluster.Cluster{Dir: cfg.Dir, Program: cfg.Program}}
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
	l.nodes.HTTP = l.HTTP(15 * time.Second)
	l.nodes.Spawn = func(cmd *exec.Cmd) error { return l.spawn(clients, cmd) }
	if err := l.startNameServers(); err != nil {
		return err
	}
	if l.cfg.Prepare != nil {
		l.cfg.Prepare(clients, &l.cfg)
	}
	l.nodes.BrokerFlags = slices.Concat(cluster.SmallDisk, []string{"--disk-reserve", fmt.Sprint(DiskReserve)}, l.cfg.Args)
	// With a delay of 0, calls would answer after their transitions, and faults would miss those.
	l.nodes.GatewayFlags = append([]string{"--transition-delay", "1ns", "--shutdown-timeout", "5s"}, l.cfg.GatewayArgs...)
	if err := l.initTLS(ctx); err != nil {
		return err
	}
	for range l.cfg.Brokers {
		if _, err := l.addBroker(ctx); err != nil {
			return err
		}
	}
	for _, b := range l.Brokers {
		b.Join(l.nodes.Brokers, l.cfg.Brokers)
		if err := b.Start(); err != nil {
			return err
		}
	}
	if err := l.ready(ctx); err != nil { // a gateway that finds no broker pauses
		return err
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
	if err := l.ready(ctx); err != nil {
		return err
	}
	return l.Healthy(ctx)
}

func (l *Lab) spawn(host *network.Host, cmd *exec.Cmd) error {
	l.useNames(host, cmd)
	return host.Start(cmd)
}

func (l *Lab) ready(ctx context.Context) (err error) {
	for _, p := range l.Processes() {
		if err == nil {
			err = p.Ready(ctx)
		}
	}
	return err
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
	b := &Broker{Process: l.onHost(l.nodes.Add(cluster.Broker, name), host), Disk: directory(backing)}
	if err := l.pipeLog(b.Process); err != nil {
		return nil, err
	}
	if b.Env, err = l.issue(ctx, "broker", name); err != nil {
		return nil, err
	}
	b.Env = append(b.Env, inZone(l.made-1))
	if l.cfg.Env != nil {
		b.Env = append(b.Env, l.cfg.Env(name)...)
	}
	if l.cfg.Disks != nil {
		if b.Disk, err = l.cfg.Disks(name, backing); err != nil {
			return nil, err
		}
	}
	b.Dir = b.Disk.Path()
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
	b.Join(l.nodes.Brokers, 0)
	if err := b.Start(); err != nil {
		return nil, err
	}
	return b, b.Ready(ctx)
}

// Twin prepares a process with a broker's name and settings, but on the clients' host and with another data
// directory. The caller starts and kills it.
func (l *Lab) Twin(b *Broker, dir string) *Broker {
	twin := *b.Node
	twin.Process, twin.Dir, twin.Log = nil, dir, filepath.Join(l.cfg.Dir, b.Name+"-twin.log")
	twin.Join(l.nodes.Brokers, 0)
	return &Broker{Process: l.onHost(&twin, l.Clients), Disk: b.Disk}
}

func (l *Lab) addGateway(ctx context.Context, name string) error {
	host, err := l.Network.AddHost(name)
	if err != nil {
		return err
	}
	p := l.onHost(l.nodes.Add(cluster.Gateway, name), host)
	if err := l.pipeLog(p); err != nil {
		return err
	}
	if p.Env, err = l.issue(ctx, "gateway", name); err != nil {
		return err
	}
	p.Env = append(p.Env, insecure) // the gateway checks no signatures
	p.Env = append(p.Env, inZone(len(l.Gateways)))
	if l.cfg.Keyring {
		p.Flags = []string{"--kms-keyring", l.keyringOf(p)}
		if err := l.GiveKeys(p); err != nil {
			return err
		}
	}
	l.Gateways = append(l.Gateways, p)
	return p.Start()
}

// inZone returns the environment variable that puts the nth broker or gateway into one of three zones. Gateways of
// older releases would refuse the flag.
func inZone(n int) string { return fmt.Sprint("SHARDSTREAM_ZONE=zone-", n%3+1) }

// ZoneReads returns how many reads the running gateways got from a follower in their zone, and how many
// more they tried to get there.
func (l *Lab) ZoneReads(ctx context.Context) (served, missed int) {
	count := func(outcome string) (sum int) {
		for _, g := range l.Gateways {
			n, _ := g.Metric(ctx, `shardstream_gateway_zone_reads_total{outcome="`+outcome+`"}`) // absent before the first read
			sum += int(n)
		}
		return sum
	}
	return count("ok"), count("miss") + count("failed") + count("avoided")
}

func (l *Lab) keyring() string { return filepath.Join(l.cfg.Dir, "keyring") }

func (l *Lab) keyringOf(gateway *Process) string { return l.keyring() + "-" + gateway.Name }

// TakeKeys removes the keyring of a gateway until GiveKeys. The gateway notices both within a second.
func (l *Lab) TakeKeys(gateway *Process) error { return os.Remove(l.keyringOf(gateway)) }

func (l *Lab) GiveKeys(gateway *Process) error { return os.Link(l.keyring(), l.keyringOf(gateway)) }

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
	return 2*up > len(l.Brokers) && l.Gateways[gateway].Active() && l.Network.Connected(l.Clients, l.Gateways[gateway].Host)
}

// Endpoint returns the URL of a gateway for processes on the clients' host.
func (l *Lab) Endpoint(gateway int) string {
	return l.Gateways[gateway%len(l.Gateways)].Endpoint()
}

// HTTP returns an HTTP client on the clients' host.
func (l *Lab) HTTP(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{
		DialContext: l.Clients.Dial, MaxIdleConnsPerHost: 64, ResponseHeaderTimeout: timeout,
	}}
}

// Run runs a command of the program on the clients' host, and returns its output.
func (l *Lab) Run(ctx context.Context, args ...string) (stdout string, err error) {
	return l.nodes.Run(ctx, args...)
}

// Cluster runs `shardstream cluster COMMAND` with the addresses of all brokers.
func (l *Lab) Cluster(ctx context.Context, command string, args ...string) (string, error) {
	return l.nodes.Operate(ctx, append([]string{"cluster", command}, args...)...)
}

// SetCompression runs `shardstream stream compression`.
func (l *Lab) SetCompression(ctx context.Context, stream, setting string) error {
	_, err := l.nodes.Operate(ctx, "stream", "compression", stream, setting)
	return err
}

// Consumers runs `shardstream consumers COMMAND` with the addresses of all brokers.
func (l *Lab) Consumers(ctx context.Context, command string, args ...string) (string, error) {
	return l.nodes.Operate(ctx, append([]string{"consumers", command}, args...)...)
}

func (l *Lab) Status(ctx context.Context) (cluster.Status, error) { return l.nodes.Status(ctx) }

// Shards returns the shards of a stream, as `stream describe` shows them.
func (l *Lab) Shards(ctx context.Context, stream string) ([]cluster.Shard, error) {
	return l.nodes.Shards(ctx, stream)
}

// Leaders returns the leader's node for each shard of a stream.
func (l *Lab) Leaders(ctx context.Context, stream string) (map[string]string, error) {
	shards, err := l.nodes.Shards(ctx, stream)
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
	return cluster.Poll(ctx, cluster.CommandPause, func(ctx context.Context) error {
		shards, err := l.nodes.Shards(ctx, stream)
		if err == nil && !slices.ContainsFunc(shards, func(s cluster.Shard) bool { return s.Acknowledge == "two" }) {
			return errors.New("--acknowledge two has no effect")
		}
		return err
	})
}

// Healthy waits until `cluster status` finds nothing wrong.
func (l *Lab) Healthy(ctx context.Context) error {
	_, err := l.nodes.AwaitStatus(ctx, cluster.Healthy)
	return err
}

func (p *Process) MetricsURL() string { return "http://" + p.Admin + "/metrics" }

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
	l.nodes.Forget(b.Node)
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
	l.nodes.Close()
	l.running.Wait()
	l.Network.Close()
}

// directory is a Disk without faults.
type directory string

func (d directory) Path() string { return filepath.Join(string(d), "data") }
func (d directory) Close() error { return nil }
