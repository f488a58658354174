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
	// A route is doubtful if lateReports of its last eight reports were late. Reports that were late together with those of most
	// routes count only if they are lastingReports in a row.
	lateReports    = 2
	lastingReports = 4
	// firstLook is the most bytes of echoes with which the first comparison measures a direct path that is in use. Only a
	// comparison that must confirm a change spends more.
	firstLook = 1 << 20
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

// A pathfinder keeps one route on a good path. Every reportEvery, it sends a report over the connection of the puts, so the
// report has the same delays as they have.
//
// If the reports fail or are often late, or if the route uses a relay, the pathfinder compares the direct path with the paths
// through some relays. A comparison that prefers another path is a vote. The route changes after as many votes as confirmations
// says, or at once if its present path is broken.
type pathfinder struct {
	pool   *Pool
	route  *route
	target rpc.Target

	late       uint8     // a bit for each of the last eight reports, set if it was late; the newest is bit 0
	lateAlone  uint8     // like late, but only while most routes were prompt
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
		f.workedAt, f.late, f.lateAlone = time.Now(), 0, 0
		f.route.use("", nil)
		return
	}
	works := f.probe(ctx)
	if !works {
		f.route.lateness.fail()
	}
	if works && via == "" {
		f.route.use("", nil)
	}
	if works && f.late == 0 {
		f.pause = compareEvery
	}
	if f.isComparisonDue(via, works) {
		f.compare(ctx, broker.NodeId, via, works)
	}
}

func (f *pathfinder) isComparisonDue(via string, works bool) bool {
	since := time.Since(f.comparedAt)
	awaitsConfirmation := f.votes > 0 && via == ""
	switch {
	case awaitsConfirmation:
		return true
	case !works:
		// Each comparison doubles f.pause. So the first ones follow each other at once, and later ones are compareEvery apart.
		// Reports also time out behind the puts on a saturated link, where more comparisons would do harm.
		isUrgent := f.pause <= 2*compareEvery
		return isUrgent || since >= compareEvery
	case via != "":
		return since >= f.pause && f.pool.echoBudget.HasSpare() // routes that have no good path yet go first
	}
	isOftenLate := bits.OnesCount8(f.lateAlone) >= lateReports
	staysLate := bits.TrailingZeros8(^f.late) >= lastingReports
	isDoubtful := isOftenLate || staysLate
	return isDoubtful && since >= f.pause
}

func serves(b *pb.Broker) bool { return b.State != pb.BrokerState_BROKER_STATE_FENCED }

// probe sends the gateway's report, and returns whether the route can carry records.
func (f *pathfinder) probe(ctx context.Context) bool {
	conn, err := f.pool.dataConn(f.target)
	if err != nil {
		return false
	}
	f.route.lateness.begin()
	took, err := f.pool.sendReport(ctx, conn.calls, f.pool.newReport())
	if err != nil {
		f.verified = false
		return false
	}
	f.late, f.lateAlone = f.late<<1, f.lateAlone<<1
	if isLate := f.route.lateness.end(took); isLate {
		f.late |= 1
		if !f.pool.mostAreLate() {
			f.lateAlone |= 1
		}
	}
	// Repeat a failed check at once, unless the route has no path. A check that fails also blocks the small calls on its
	// connection. So while there is no path, only the comparisons look for one, on connections of their own.
	shouldRetry := !f.verified && !f.route.hasNoPath()
	if time.Since(f.checkedAt) >= checkEvery || shouldRetry {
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

// compare measures the direct path and some relays, and changes the route if another path is better. via is the present relay,
// and reported means that the route has passed its probe.
//
// Echoes need the pool's budget. Without it, a route that works puts the comparison off. A broken route can't wait, so it only
// checks which paths work.
func (f *pathfinder) compare(ctx context.Context, node, via string, reported bool) {
	paths := f.candidates(via, reported)
	hasAlternative := len(paths) > 1
	if reported && !hasAlternative {
		f.votes = 0
		return
	}
	mayEcho := hasAlternative && f.pool.echoBudget.Admit(len(paths))
	if reported && !mayEcho {
		return
	}
	parallel.Each(paths, len(paths), func(i int, p path) { paths[i] = f.measure(ctx, p, f.echoBytes(p, via, mayEcho)) })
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
	// No path has passed. Change nothing if the probe has passed, or if the broker may be dead but not fenced yet.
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

// candidates returns the direct path, the present relay, and random other relays, in different zones if possible. A relay
// can replace a route that works only if its own route is prompt, and a broken one only if it responds.
func (f *pathfinder) candidates(via string, works bool) []path {
	worstRelay := late
	if works {
		worstRelay = prompt
	}
	routes := f.pool.allRoutes()
	rand.Shuffle(len(routes), func(i, j int) { routes[i], routes[j] = routes[j], routes[i] })
	var present, spread, others []path
	zones := make(map[string]bool)
	for _, r := range routes {
		switch b, _, detour := r.state(); {
		case r == f.route || detour != nil || !serves(b):
		case r.address == via:
			present = append(present, path{relay: b})
		case r.lateness.condition() > worstRelay:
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

// echoBytes returns the most bytes with which to measure a path. Only the direct path gets enough to show packet loss.
func (f *pathfinder) echoBytes(p path, via string, mayEcho bool) int {
	switch {
	case !mayEcho:
		return 0
	case p.relay != nil:
		return netpath.MinMeasurement
	case via == "" && f.votes == 0:
		return firstLook
	}
	return netpath.MaxMeasurement
}

// measure times echoes of at most echoBytes in total. If that is 0, it times only the check of the path.
func (f *pathfinder) measure(ctx context.Context, p path, echoBytes int) path {
	began := time.Now()
	conn, err := f.pool.dialPath(f.target, p.via())
	if err != nil {
		return p
	}
	defer conn.Close()
	if netpath.Check(ctx, conn) != nil {
		return p
	}
	if echoBytes == 0 {
		return path{relay: p.relay, works: true, took: time.Since(began)}
	}
	times, err := netpath.Measure(ctx, conn, f.pool.echoBudget, netpath.MinEcho, echoBytes)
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
