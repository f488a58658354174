package link

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// HeartbeatEvery is how often a node sends a heartbeat to the raft leader.
	HeartbeatEvery = 100 * time.Millisecond
	// answerTimeout is how long a session continues without an answer. The timeout is long, so that
	// a slow raft leader keeps its sessions.
	answerTimeout = 2 * time.Second
	// suspectAfter is the number of refused dials in a row after which a node considers the
	// raft leader dead.
	suspectAfter = 2
	// suspectHeartbeats is the number of unanswered heartbeats in a row after which a node considers the raft
	// leader dead. A count of heartbeats, unlike a timeout, ignores pauses of this process.
	suspectHeartbeats = int(600 * time.Millisecond / HeartbeatEvery)
	// lagFactor times this process's lag extends that limit, because the leader may be just as busy.
	lagFactor = 4
	// maxAhead limits the answers that wait for this node's metadata to catch up. That many heartbeats
	// span one read lease.
	maxAhead = int(ReadLease / HeartbeatEvery)
	// VerifyTimeout limits how long the raft leader takes to verify that it still leads.
	VerifyTimeout = 300 * time.Millisecond
)

// ReadLease is how long a shard's leader may answer reads after a proof that it still leads. The
// lease only limits how old an answer can be: a leader that was replaced cannot commit.
const ReadLease = 400 * time.Millisecond

// Health is the state of a node that its heartbeats report.
type Health struct {
	Stalled  bool // the disk hangs
	Full     bool // the disk is almost full
	Crowded  bool // the disk has too little room for replicas that nobody has asked for
	Slow     bool // the node is far slower than its peers
	Stopping bool // an operator has asked the node to stop
	// Restoring means that the node is rebuilding its deduplication tables, so as a leader it would reject retries.
	Restoring bool
}

// SessionConfig configures a Session. Its functions must be safe for concurrent use. They must not
// wait for records or their locks, because a busy node must still send heartbeats.
type SessionConfig struct {
	Control     *Control
	Incarnation uint64
	// Describe returns a new heartbeat with the node's condition. The session adds the node's identity and times.
	Describe func() *pb.Beat
	// SlowVerdicts gets the verdicts of another node that leads raft.
	SlowVerdicts func(*pb.SlowVerdicts)
	// LeaderSuspect is called while nothing listens at the raft leader's address, or the leader
	// answers no heartbeats.
	LeaderSuspect func()
	// Superseded is called when another process has registered as this node. This process
	// must then end.
	Superseded func(error)
	Logger     *slog.Logger
}

// Session shows the raft leader that this node is alive. It sends a heartbeat every 100 ms, on
// its own connection and goroutines. From the answers, the node learns the cluster's time,
// whether it is fenced, and that the raft leader still hears it.
type Session struct {
	cfg     SessionConfig
	control *Control
	pulse   pulse

	// answered is when this node sent the last heartbeat whose response counts. A response counts
	// when this node's metadata is as new as the raft leader's was. So until that heartbeat,
	// this node's metadata was right about its shards.
	answered  atomic.Pointer[time.Time]
	fenced    atomic.Bool
	restoring atomic.Pointer[[]string] // see Restoring
	// ahead holds answers that do not count yet, oldest first. Only take uses it.
	ahead []sentAnswer
}

type sentAnswer struct {
	sent  time.Time // when the heartbeat was sent
	index uint64    // index of the raft leader's metadata
}

func NewSession(cfg SessionConfig) *Session { return &Session{cfg: cfg, control: cfg.Control} }

// SinceResponse returns how long ago this node sent the last heartbeat whose response counts (see
// answered). It returns an hour if there is no such heartbeat.
func (s *Session) SinceResponse() time.Duration {
	if at := s.answered.Load(); at != nil {
		return time.Since(*at)
	}
	return time.Hour
}

// Restoring returns the brokers that were rebuilding their deduplication tables, according to the raft leader's last response.
func (s *Session) Restoring() []string {
	if nodes := s.restoring.Load(); nodes != nil {
		return *nodes
	}
	return nil
}

// Lag returns this process's recent scheduling delay, which grows when the CPU is busy.
func (s *Session) Lag() time.Duration { return time.Duration(s.pulse.reported.Load()) }

// Run keeps a session with the raft leader until ctx ends.
func (s *Session) Run(ctx context.Context) {
	refused := 0 // dials in a row
	last := ""
	for ctx.Err() == nil {
		leader := s.control.leader()
		if leader != last {
			refused, last = 0, leader
		}
		switch leader {
		case "":
			s.pulse.wait(ctx, nil)
		case s.control.Node:
			s.heartbeatLocally(ctx)
		default:
			err := s.connect(ctx, leader)
			if !errors.Is(err, syscall.ECONNREFUSED) {
				refused = 0
				if err != nil && ctx.Err() == nil {
					s.cfg.Logger.Debug("the session with the raft leader ended", "leader", leader, "error", err)
				}
			} else if refused++; refused >= suspectAfter {
				s.cfg.LeaderSuspect()
			}
			_ = wait.For(ctx, retryPause)
		}
	}
}

// heartbeatLocally sends heartbeats to the controller in this process while this node leads raft.
func (s *Session) heartbeatLocally(ctx context.Context) {
	for number := uint64(1); ctx.Err() == nil && s.control.leader() == s.control.Node; number++ {
		sent, at := time.Now(), s.control.Clock.Since()
		verify, cancel := context.WithTimeout(ctx, VerifyTimeout)
		answer, err := s.control.Here.Beat(verify, s.heartbeat(number))
		cancel()
		if err == nil {
			s.take(answer, sent, at)
		}
		s.pulse.wait(ctx, nil)
	}
}

// connect opens a session with the raft leader. It returns when the session breaks or the raft
// leader changes.
func (s *Session) connect(ctx context.Context, leader string) error {
	address := s.control.Address(leader)
	if address == "" {
		return stream.Errorf(stream.Unavailable, "broker.session", "the address of the raft leader %s is not known yet", leader)
	}
	dialing, cancelDial := context.WithTimeout(ctx, dialTimeout)
	conn, end, err := s.control.Conns.DialOnce(dialing, leader, address)
	cancelDial()
	if err != nil {
		return err
	}
	defer end()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	calls, err := pb.NewControllerClient(conn).Session(ctx)
	if err != nil {
		return rpc.FromStatus("broker.session", err)
	}
	return s.exchange(ctx, cancel, leader, calls)
}

// sentHeartbeats remembers when the last heartbeats were sent.
type sentHeartbeats struct {
	mu sync.Mutex
	at [128]sentHeartbeat // by number modulo 128
}

type sentHeartbeat struct {
	number uint64
	at     time.Time
	since  time.Duration
}

func (b *sentHeartbeats) add(s sentHeartbeat) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.at[s.number%uint64(len(b.at))] = s
}

func (b *sentHeartbeats) get(number uint64) (sentHeartbeat, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.at[number%uint64(len(b.at))]
	return s, s.number == number
}

func (s *Session) exchange(ctx context.Context, cancel context.CancelFunc, leader string, calls grpc.BidiStreamingClient[pb.Beat, pb.BeatAnswer]) error {
	var sent sentHeartbeats
	broken := make(chan struct{})
	heard := make(chan struct{}, 1)
	var recvErr error // written before broken is closed
	go func() {
		defer close(broken)
		for {
			answer, err := calls.Recv()
			if err != nil {
				recvErr = rpc.FromStatus("broker.session", err)
				return
			}
			if b, ok := sent.get(answer.Number); ok {
				s.take(answer, b.at, b.since)
			}
			s.cfg.SlowVerdicts(answer.SlowVerdicts)
			wait.Wake(heard)
		}
	}()
	defer func() {
		cancel()
		<-broken
	}()
	lastHeard, unanswered := time.Now(), 0
	for number := uint64(1); ; number++ {
		if s.control.leader() != leader {
			return nil
		}
		b := s.heartbeat(number)
		sent.add(sentHeartbeat{number, time.Now(), s.control.Clock.Since()})
		// Send does not wait, even if nobody reads, because heartbeats are far smaller than the
		// flow-control window.
		if calls.Send(b) != nil || !s.pulse.wait(ctx, broken) {
			<-broken // the end of ctx breaks the stream too
			if errors.Is(recvErr, stream.Stale) {
				s.cfg.Superseded(recvErr)
			}
			return recvErr
		}
		select {
		case <-heard:
			lastHeard, unanswered = time.Now(), 0
		default:
			if unanswered++; unanswered >= suspectHeartbeats+int(lagFactor*s.Lag()/HeartbeatEvery) {
				s.cfg.LeaderSuspect()
			}
			if time.Since(lastHeard) > answerTimeout+s.Lag() {
				return stream.Errorf(stream.Timeout, "broker.session", "no response for %v", answerTimeout)
			}
		}
	}
}

func (s *Session) heartbeat(number uint64) *pb.Beat {
	b := s.cfg.Describe()
	b.ClusterId, b.NodeId = s.control.ClusterID(), s.control.Node
	b.Incarnation, b.Number = s.cfg.Incarnation, number
	b.ClockMs = s.control.Clock.Wall()
	b.LagUs = s.Lag().Microseconds()
	return b
}

// take handles the response to a heartbeat. sent and at are when the heartbeat was sent, by the system's clock and by
// Clock.Since.
//
// The response renews the read lease only once this node's metadata has reached the raft leader's index in the response.
// Until then, this node may not know that it has lost a shard's leadership. So responses queue in s.ahead, and each call of
// take counts those whose index has been reached.
func (s *Session) take(answer *pb.BeatAnswer, sent time.Time, at time.Duration) {
	s.control.Clock.observe(answer.ClusterMs, at)
	s.restoring.Store(&answer.Restoring)
	if s.fenced.Swap(answer.Fenced) != answer.Fenced {
		if answer.Fenced {
			s.cfg.Logger.Warn("this node was fenced; waiting for readmission")
		} else {
			s.cfg.Logger.Info("this node was readmitted")
		}
	}
	if len(s.ahead) == maxAhead { // keep the oldest answers, because they count first
		s.ahead = s.ahead[:maxAhead-1]
	}
	s.ahead = append(s.ahead, sentAnswer{sent, answer.RaftIndex})
	for index := s.control.Meta.State().Index(); len(s.ahead) > 0 && s.ahead[0].index <= index; s.ahead = s.ahead[1:] {
		s.answered.Store(&s.ahead[0].sent)
	}
}

// pulse waits between heartbeats, and measures how late it wakes up.
type pulse struct {
	meter    lagMeter // only used by the goroutine that calls wait
	reported atomic.Int64
}

// wait returns when the next heartbeat is due, ctx ends, or broken is closed. It reports whether the heartbeat is due.
func (p *pulse) wait(ctx context.Context, broken <-chan struct{}) bool {
	due := time.Now().Add(UntilHeartbeat())
	select {
	case <-ctx.Done():
	case <-broken:
	case <-time.After(time.Until(due)):
		p.meter.add(time.Since(due))
		p.reported.Store(int64(p.meter.p99()))
		return true
	}
	return false
}

// UntilHeartbeat returns the time until the clock's next multiple of HeartbeatEvery. Periodic work waits for
// that moment, because an idle process spends most of its processor time on waking up.
func UntilHeartbeat() time.Duration {
	now := time.Now()
	return now.Truncate(HeartbeatEvery).Add(HeartbeatEvery).Sub(now)
}

// lagWindow is the number of heartbeats over which the lag is measured. These heartbeats span 10 s.
const lagWindow = 100

// lagMeter measures how late a goroutine wakes up. It is not safe for concurrent use.
type lagMeter struct {
	late [lagWindow]time.Duration // a ring
	n    int                      // number of values that were added
}

func (m *lagMeter) add(late time.Duration) {
	m.late[m.n%lagWindow] = max(0, late)
	m.n++
}

func (m *lagMeter) p99() time.Duration {
	n := min(m.n, lagWindow)
	if n == 0 {
		return 0
	}
	sorted := slices.Clone(m.late[:n])
	slices.Sort(sorted)
	return sorted[max(0, (n*99+99)/100-1)]
}
