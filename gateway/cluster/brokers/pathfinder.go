package brokers

import (
	"context"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/netpath"
	"shardstream/internal/parallel"
	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

const (
	reportEvery   = time.Second
	reportTimeout = 1500 * time.Millisecond
	// checkEvery is how often a route must carry full-sized packets, which reports do not fill.
	checkEvery = 20 * time.Second
	// A report is late if it takes minLate longer than the distance explains. lateReports of the last eight start a comparison.
	minLate     = 30 * time.Millisecond
	lateReports = 2
	// compareEvery is the time between two comparisons while a route works. Each one that keeps the direct path doubles it
	// up to compareSeldom, because overload makes reports late too.
	compareEvery  = 5 * time.Second
	compareSeldom = time.Minute
	// maxRelays is how many relays one comparison tries.
	maxRelays = 3
	// confirmations is how many comparisons in a row must agree, except that a broken route changes at once.
	confirmations = 2
	// unreachableAfter is longer than the cluster needs to fence a dead broker.
	unreachableAfter = 5 * time.Second
)

// A pathfinder keeps one route on a good path. Its reports to the broker share the connection of the puts, and so show
// when the paths should be compared.
type pathfinder struct {
	pool   *Pool
	route  *route
	target rpc.Target

	distance   netpath.Distance
	late       uint8     // a bit for each of the last reports
	workedAt   time.Time // when the route last worked, or the broker was down
	checkedAt  time.Time // when full-sized packets were last tried
	verified   bool      // they passed, and no report has failed since
	comparedAt time.Time
	pause      time.Duration // from comparedAt to the next comparison
	votes      int           // comparisons in a row that were for a change
}

// everyReport repeats step until ctx ends. All routes use the same moments, so that an idle gateway seldom wakes up.
func everyReport(ctx context.Context, step func(context.Context)) {
	for {
		step(ctx)
		if wait.For(ctx, time.Until(time.Now().Truncate(reportEvery).Add(reportEvery))) != nil {
			return
		}
	}
}

func (f *pathfinder) step(ctx context.Context) {
	broker, via, _ := f.route.state()
	if !serves(broker) {
		f.workedAt, f.late = time.Now(), 0
		f.route.use("", nil)
		return
	}
	works := f.probe(ctx)
	if works && via == "" {
		f.route.use("", nil)
	}
	if works && f.late == 0 {
		f.pause = compareEvery
	}
	// Reports also time out behind the puts on a saturated link, where more probes would do harm.
	isUrgent := !works && f.pause <= 2*compareEvery || f.votes > 0 && via == ""
	isDoubtful := !works || via != "" || bits.OnesCount8(f.late) >= lateReports
	pause := f.pause
	if !works {
		pause = compareEvery
	}
	if isUrgent || isDoubtful && time.Since(f.comparedAt) >= pause {
		f.compare(ctx, broker.NodeId, via, works)
	}
}

func serves(b *pb.Broker) bool { return b.State != pb.BrokerState_BROKER_STATE_FENCED }

// probe sends the gateway's report, and returns whether the route can carry records.
func (f *pathfinder) probe(ctx context.Context) bool {
	conn, err := f.pool.dataConn(f.target)
	if err != nil {
		return false
	}
	took, err := f.pool.sendReport(ctx, conn.calls, f.pool.newReport())
	if err != nil {
		f.verified = false
		return false
	}
	f.distance.Add(took)
	f.late <<= 1
	if netpath.IsFarSlower(took-minLate, 0, f.distance.RoundTrip()) {
		f.late |= 1
	}
	// A failed check also blocks small calls on its connection. So without a path, the comparisons look for a recovery.
	if time.Since(f.checkedAt) >= checkEvery || !f.verified && !f.route.hasNoPath() {
		f.verified = netpath.Check(ctx, conn.calls) == nil
		f.checkedAt = time.Now()
	}
	if f.verified {
		f.workedAt = time.Now()
	}
	return f.verified
}

func (p *Pool) newReport() *pb.GatewayReport {
	report := &pb.GatewayReport{
		Id: p.id, Number: p.reports.Add(1), Name: p.name, Version: p.version, Detours: p.Detours(), Rejections: p.rejections.Lasting(),
		Files: p.describeFiles(),
	}
	if p.tls != nil {
		report.CertificateExpiryMs = p.tls.Expiry().UnixMilli()
	}
	return report
}

func (p *Pool) sendReport(ctx context.Context, conn *grpc.ClientConn, report *pb.GatewayReport) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	began := time.Now()
	_, err = pb.NewRelayClient(conn).Report(p.withDigests(ctx), report)
	return time.Since(began), err
}

// A path is a candidate for a route.
type path struct {
	relay *pb.Broker // nil for the direct path
	works bool
	took  time.Duration
}

func (p path) via() string { return p.relay.GetGrpcAddress() }

// compare measures the direct path and some relays, and changes the route if another path is better.
func (f *pathfinder) compare(ctx context.Context, node, via string, reported bool) {
	paths := f.candidates(via)
	parallel.Each(paths, len(paths), func(i int, p path) { paths[i] = f.measure(ctx, p) })
	if ctx.Err() != nil {
		return
	}
	f.comparedAt, f.pause = time.Now(), min(max(2*f.pause, compareEvery), compareSeldom)
	best := choose(paths, via)
	stillWorks := reported || slices.ContainsFunc(paths, func(p path) bool { return p.works && p.via() == via })
	var detour *pb.Detour
	if best.relay != nil || !best.works {
		f.pause = compareEvery
		detour = &pb.Detour{NodeId: node, Via: best.relay.GetNodeId(), Slow: paths[0].works}
	}
	switch {
	case !best.works && (reported || time.Since(f.workedAt) < unreachableAfter):
	case stillWorks && best.via() != via && f.votes+1 < confirmations:
		f.votes, f.pause = f.votes+1, compareEvery
	default:
		f.votes = 0
		if f.route.use(best.via(), detour) {
			f.pool.log.Warn("the route to a broker has changed", "broker", node, "relay", best.relay.GetNodeId())
		}
	}
}

// candidates returns the direct path, the present relay, and random other relays, in different zones if possible.
func (f *pathfinder) candidates(via string) []path {
	routes := f.pool.allRoutes()
	rand.Shuffle(len(routes), func(i, j int) { routes[i], routes[j] = routes[j], routes[i] })
	var present, spread, others []path
	zones := make(map[string]bool)
	for _, r := range routes {
		switch b, _, detour := r.state(); {
		case r == f.route || detour != nil || !serves(b):
		case r.address == via:
			present = append(present, path{relay: b})
		case !zones[b.Zone]:
			zones[b.Zone] = true
			spread = append(spread, path{relay: b})
		default:
			others = append(others, path{relay: b})
		}
	}
	all := slices.Concat([]path{{}}, present, spread, others)
	return all[:min(len(all), 1+maxRelays)]
}

func (f *pathfinder) measure(ctx context.Context, p path) path {
	conn, err := f.pool.dialPath(f.target, p.via())
	if err != nil {
		return p
	}
	defer conn.Close()
	if netpath.Check(ctx, conn) != nil {
		return p
	}
	times, err := netpath.Measure(ctx, conn, netpath.MinEcho)
	return path{relay: p.relay, works: err == nil, took: time.Duration(times.GetMeanNs())}
}

// choose prefers the direct path, which is first, and then the present relay, unless they are far slower than the fastest.
func choose(paths []path, via string) path {
	fastest := paths[0]
	for _, p := range paths {
		if p.works && (!fastest.works || p.took < fastest.took) {
			fastest = p
		}
	}
	for _, p := range paths {
		if p.works && (p.relay == nil || p.via() == via) && !netpath.IsFarSlower(p.took, fastest.took, 0) {
			return p
		}
	}
	return fastest
}
