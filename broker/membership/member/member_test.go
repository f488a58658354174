package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/membership/member/memnet"
	"shardstream/internal/dns"
	"shardstream/internal/wait"
	"shardstream/stream"
	_ "shardstream/test/harness/bubble"
	"shardstream/test/harness/testkit"
)

// bubble runs a test with fake time and its own network. The test fails if a goroutine
// is left when all members are closed.
func bubble(t *testing.T, test func(*testing.T, *memnet.Network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// memberlist's Shutdown does not wait for a running probe.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t, new(memnet.Network))
	})
}

func address(i int) string { return fmt.Sprintf("10.0.0.%d:7072", i) }

var must = testkit.Must

func start(t *testing.T, n *memnet.Network, at string, facts Facts, options ...func(*Config)) *Group {
	t.Helper()
	if facts.DiskID == "" {
		facts.DiskID = "disk-of-" + string(facts.NodeID)
	}
	cfg := Config{Facts: facts, Transport: n.Transport(at), Seeds: []string{address(1)}}
	cfg.Resolver = dns.NewResolver(func(context.Context, string) ([]string, error) { return nil, errors.New("no DNS") })
	for _, o := range options {
		o(&cfg)
	}
	g, err := Open(cfg)
	must(t, err)
	t.Cleanup(func() {
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	})
	return g
}

// await waits until g has these members, written as "node=state node=state".
func await(t *testing.T, g *Group, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	for {
		members, changed := g.Watch()
		var words []string
		for _, m := range members {
			words = append(words, fmt.Sprintf("%s=%s", m.NodeID, m.State))
		}
		got := strings.Join(words, " ")
		if got == want {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatalf("%s sees %q, want %q", g.self, got, want)
		}
	}
}

// TestLookupSortsNothing matters to the Raft leader, whose CPU time would otherwise grow with the square of the brokers.
func TestLookupSortsNothing(t *testing.T) {
	g := &Group{seen: make(map[string]Member)}
	for i := range 100 {
		node := stream.NodeID(fmt.Sprint("n", i))
		g.seen[string(node)] = Member{Facts: Facts{NodeID: node}}
	}
	allocations := testing.AllocsPerRun(100, func() {
		if m, found := Find(g.Members(), "n42"); !found || m.NodeID != "n42" {
			t.Fatalf("found %v", m)
		}
	})
	if _, found := Find(g.Members(), "n100"); found || allocations > 0 {
		t.Errorf("an unknown node is found: %t; a lookup allocates %v times", found, allocations)
	}
}

func TestMembersFindEachOther(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		// The seed starts last. The others retry until it runs.
		full := Facts{NodeID: "c", DiskID: "d3", Zone: "z3", GRPC: "c.example:7070", Raft: "c.example:7071", HTTP: "other:7073", Founding: "f", Founder: "o", Expect: 3}
		c := start(t, n, address(3), full)
		<-c.SeedsTried()
		b := start(t, n, address(2), Facts{NodeID: "b"})
		time.Sleep(time.Minute)
		a := start(t, n, address(1), Facts{NodeID: "a"})
		for _, g := range []*Group{a, b, c} {
			await(t, g, "a=alive b=alive c=alive")
		}
		if got := a.Members()[2]; got.Facts != full || got.Gossip != address(3) || got.Started != c.cfg.Started {
			t.Errorf("a sees %+v, want the facts %+v", got, full)
		}
		if self := c.Self(); self.Facts != full || self.Gossip != address(3) {
			t.Errorf("c sees itself as %+v", self)
		}
		must(t, b.UpdateFacts(func(f *Facts) { f.ClusterID = "x" }))
		for {
			members, changed := a.Watch()
			if m := members[1]; m.ClusterID == "x" {
				break
			}
			<-changed
		}
	})
}

// startThree starts nodes a, b and c, and waits until they have found each other.
func startThree(t *testing.T, n *memnet.Network) (a, b, c *Group) {
	t.Helper()
	a = start(t, n, address(1), Facts{NodeID: "a"})
	b = start(t, n, address(2), Facts{NodeID: "b"})
	c = start(t, n, address(3), Facts{NodeID: "c"})
	for _, g := range []*Group{a, b, c} {
		await(t, g, "a=alive b=alive c=alive")
	}
	return a, b, c
}

func TestCloseAndLeave(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		a, b, c := startThree(t, n)
		must(t, c.Close())
		await(t, a, "a=alive b=alive c=dead")
		await(t, b, "a=alive b=alive c=dead")
		must(t, b.Leave(t.Context()))
		await(t, a, "a=alive b=left c=dead")
		time.Sleep(2 * time.Minute) // a slow stop: b's memberlist forgets b, which must not panic
	})
}

// TestRestartWithAnotherAddress restarts a node with another address, as a StatefulSet
// does with its pods, before the others notice that the old process is dead.
func TestRestartWithAnotherAddress(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		a := start(t, n, address(1), Facts{NodeID: "a"})
		b := start(t, n, address(2), Facts{NodeID: "b"})
		await(t, a, "a=alive b=alive")
		must(t, b.Close())
		time.Sleep(10 * time.Millisecond)
		b = start(t, n, address(4), Facts{NodeID: "b"})
		moved := func() bool {
			return slices.ContainsFunc(a.Members(), func(m Member) bool { return m.NodeID == "b" && m.State == Alive && m.Gossip == address(4) })
		}
		for start := time.Now(); !moved(); time.Sleep(100 * time.Millisecond) {
			if time.Since(start) > time.Minute {
				t.Fatalf("a sees %+v", a.Members())
			}
		}
		await(t, b, "a=alive b=alive")
		// When node a notices that the old process is dead, it must keep the new process.
		time.Sleep(2 * time.Minute)
		if !moved() {
			t.Errorf("a sees %+v", a.Members())
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.seen) != 2 {
			t.Errorf("%d processes are remembered, want 2", len(a.seen))
		}
	})
}

func TestNodesOfAnotherClusterAreRefused(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		var ours, theirs lockedBuffer
		a := start(t, n, address(1), Facts{NodeID: "a", ClusterID: "one"}, ours.logs)
		b := start(t, n, address(2), Facts{NodeID: "b", ClusterID: "two"}, theirs.logs)
		neutral := start(t, n, address(3), Facts{NodeID: "n"}, func(c *Config) { c.Seeds = []string{address(1), address(2)} })
		await(t, neutral, "a=alive b=alive n=alive")
		time.Sleep(5 * time.Minute)
		await(t, a, "a=alive n=alive")
		await(t, b, "b=alive n=alive")
		for _, log := range []*lockedBuffer{&ours, &theirs} {
			text := log.String()
			if !strings.Contains(text, "belongs to cluster") || !strings.Contains(text, "--join") {
				t.Errorf("the log has no reason: %s", text)
			}
			if lines := strings.Count(text, "level=WARN"); lines > 20 {
				t.Errorf("%d warnings in five minutes:\n%s", lines, text)
			}
		}
	})
}

// TestForeignSeeds checks that Foreign reports seeds of another cluster only if the node
// has found no others, and does not report seeds that are down.
func TestForeignSeeds(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		start(t, n, address(1), Facts{NodeID: "a", ClusterID: "one"})
		lost := start(t, n, address(2), Facts{NodeID: "b", ClusterID: "two"}, func(c *Config) { c.Seeds = []string{address(1)} })
		<-lost.SeedsTried()
		if err := lost.Foreign(); err == nil || !strings.Contains(err.Error(), "belongs to cluster one") {
			t.Errorf("the seeds are of another cluster: %v", err)
		}
		start(t, n, address(3), Facts{NodeID: "c", ClusterID: "two"})
		home := start(t, n, address(4), Facts{NodeID: "d", ClusterID: "two"}, func(c *Config) { c.Seeds = []string{address(1), address(3), address(9)} })
		<-home.SeedsTried()
		if err := home.Foreign(); err != nil {
			t.Errorf("one seed belongs to the node's own cluster: %v", err)
		}
		alone := start(t, n, address(5), Facts{NodeID: "e", ClusterID: "two"}, func(c *Config) { c.Seeds = []string{address(9)} })
		<-alone.SeedsTried()
		if err := alone.Foreign(); err != nil {
			t.Errorf("nobody answers: %v", err)
		}
	})
}

// TestPartitionHeals cuts the network until memberlist has forgotten the nodes on the
// other side. Afterwards, the seeds must connect the two sides again.
func TestPartitionHeals(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		a, b, c := startThree(t, n)
		cut := func(broken bool) {
			for _, other := range []int{1, 2} {
				n.Cut(address(3), address(other), broken)
				n.Cut(address(other), address(3), broken)
			}
		}
		cut(true)
		await(t, a, "a=alive b=alive c=dead")
		await(t, c, "a=dead b=dead c=alive")
		time.Sleep(10 * time.Minute)
		cut(false)
		for _, g := range []*Group{a, b, c} {
			await(t, g, "a=alive b=alive c=alive")
		}
	})
}

func TestSeedNameWithSeveralAddresses(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		known := make(chan struct{})
		lookup := func(_ context.Context, host string) ([]string, error) {
			select {
			case <-known:
				return []string{"10.0.0.9", "10.0.0.2", "10.0.0.1"}, nil // no node has .9
			default:
				return nil, &net.DNSError{Err: "no such host", Name: host}
			}
		}
		named := func(c *Config) { c.Seeds, c.Resolver = []string{"brokers.example:7072"}, dns.NewResolver(lookup) }
		a := start(t, n, address(1), Facts{NodeID: "a"}, named)
		b := start(t, n, address(2), Facts{NodeID: "b"}, named)
		time.Sleep(time.Minute)
		await(t, a, "a=alive")
		close(known)
		await(t, a, "a=alive b=alive")
		await(t, b, "a=alive b=alive")
	})
}

func TestSeedWithSlowDNS(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		slow := dns.NewResolver(func(ctx context.Context, _ string) ([]string, error) {
			return []string{"10.0.0.1"}, wait.For(ctx, 5*time.Second)
		})
		start(t, n, address(1), Facts{NodeID: "a"}, func(c *Config) { c.Seeds = nil })
		start(t, n, address(2), Facts{NodeID: "b"}, func(c *Config) { c.Seeds = nil })
		c := start(t, n, address(3), Facts{NodeID: "c"}, func(c *Config) { c.Seeds, c.Resolver = []string{"a.example:7072", address(2)}, slow })
		time.Sleep(time.Second)
		if members := c.Members(); len(members) != 2 {
			t.Errorf("the name delays the other seed: %v", members)
		}
		await(t, c, "a=alive b=alive c=alive")
	})
}

func TestOpenReportsAllMistakes(t *testing.T) {
	_, err := Open(Config{Seeds: []string{"host", ":7072", "ok:1"}})
	if !errors.Is(err, stream.Invalid) {
		t.Fatalf("%v", err)
	}
	for _, want := range []string{"no node id", "--join host", "--join :7072"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in %q", want, err)
		}
	}
	long := Facts{NodeID: "n", Zone: strings.Repeat("z", 600)}
	if _, err := Open(Config{Facts: long, Transport: new(memnet.Network).Transport(address(1))}); !errors.Is(err, stream.Invalid) {
		t.Errorf("facts that are too long: %v", err)
	}
}

// TestRealSockets runs nodes on loopback, with a free port, a port in use, and a key.
func TestRealSockets(t *testing.T) {
	key := keysOf(t, "1")
	open := func(id stream.NodeID, bind string, key *Keys, log *lockedBuffer, seeds ...string) (*Group, error) {
		cfg := Config{Facts: Facts{NodeID: id}, Bind: bind, Seeds: seeds, Keys: key}
		log.logs(&cfg)
		g, err := Open(cfg)
		if err == nil {
			t.Cleanup(func() { g.Close() })
		}
		return g, err
	}
	var log lockedBuffer
	a, err := open("a", "127.0.0.1:0", key, &log)
	must(t, err)
	if _, err := open("x", a.Self().Gossip, key, &log); err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("a port in use: %v", err)
	}
	b, err := open("b", "localhost:0", key, &log, a.Self().Gossip)
	must(t, err)
	await(t, a, "a=alive b=alive")
	await(t, b, "a=alive b=alive")

	var keyless lockedBuffer
	c, err := open("c", "127.0.0.1:0", nil, &keyless, a.Self().Gossip)
	must(t, err)
	keyless.await(t, "gossip key")
	await(t, c, "c=alive")
	await(t, a, "a=alive b=alive")
}

// TestOtherProtocol joins a port that speaks gRPC, and connects to the gossip port with
// HTTP/2. Each must cause one log line with advice.
func TestOtherProtocol(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			// A gRPC server begins with a SETTINGS frame.
			_, _ = c.Write([]byte{0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 5, 0, 0, 64, 0})
			c.Close()
		}
	})
	defer serving.Wait()
	defer l.Close()

	var log lockedBuffer
	cfg := Config{Facts: Facts{NodeID: "a"}, Bind: "127.0.0.1:0", Seeds: []string{l.Addr().String()}}
	log.logs(&cfg)
	g, err := Open(cfg)
	must(t, err)
	defer g.Close()
	log.await(t, "--join takes a node's gossip port")

	c, err := net.Dial("tcp", g.Self().Gossip)
	must(t, err)
	defer c.Close()
	if _, err := c.Write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")); err != nil {
		t.Fatal(err)
	}
	log.await(t, "connects to this node's gossip port")
}

// lockedBuffer collects a node's log.
type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
	more chan struct{}
}

func (b *lockedBuffer) logs(c *Config) {
	b.more = make(chan struct{}, 1)
	c.Logger = slog.New(slog.NewTextHandler(b, nil))
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case b.more <- struct{}{}:
	default:
	}
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// await waits until the log contains the words, and fails the test if it contains them
// more than once.
func (b *lockedBuffer) await(t *testing.T, words string) {
	t.Helper()
	deadline := time.After(time.Minute)
	for {
		switch n := strings.Count(b.String(), words); {
		case n == 1:
			return
		case n > 1:
			t.Fatalf("%q is logged %d times:\n%s", words, n, b.String())
		}
		select {
		case <-b.more:
		case <-deadline:
			t.Fatalf("%q is not logged:\n%s", words, b.String())
		}
	}
}

// TestSelfWhileMembersJoin checks that Self does not deadlock with memberlist, which
// calls NotifyAlive while it holds its own lock.
func TestSelfWhileMembersJoin(t *testing.T) {
	n := new(memnet.Network)
	g := start(t, n, address(1), Facts{NodeID: "n1"})
	ctx, cancel := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	for range 4 {
		asking.Go(func() {
			for ctx.Err() == nil {
				if g.Self().NodeID != "n1" {
					t.Error("Self returns another node")
				}
			}
		})
	}
	for i := 2; i < 10; i++ {
		start(t, n, address(i), Facts{NodeID: stream.NodeID(fmt.Sprint("n", i))})
	}
	for {
		members, changed := g.Watch()
		if len(members) == 9 {
			break
		}
		<-changed
	}
	cancel()
	asking.Wait()
}
