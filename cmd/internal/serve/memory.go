package serve

import (
	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/internal/membudget"
	"shardstream/internal/memplan"
)

// ampleMemory is the limit from which a server gets its full default for request bodies and caches.
const ampleMemory = 1 << 30

// fitMemory lowers the budgets that the user has not set to their parts of the process's memory limit. g or s is nil if the
// process has no gateway or no broker. If it has both, each gets half.
//
// limit is the configured limit, from a cgroup or GOMEMLIMIT. usable is also bounded by the machine's RAM. Budgets that delay or
// reject requests follow only limit, because they would otherwise turn away load that a small machine can serve. The other sizes
// follow usable.
func fitMemory(e *cli.Env, command *kong.Context, g *gatewayFlags, s *storageFlags) {
	process := membudget.ProcessLimits()
	limit, usable := process.Configured, process.Usable
	if g != nil && s != nil {
		limit, usable = limit/2, usable/2
	}
	if usable < min(limit, ampleMemory) {
		e.Log.Warn("this machine has little RAM, so an overload can exhaust it; to reject requests instead, set GOMEMLIMIT to at most 80 % of the RAM",
			"ram_bytes", process.Usable)
	}
	fit := func(flag string, bytes *int64, fitting int64) {
		if fitting < *bytes && cli.OriginOf(command, flag).Rank == cli.ByDefault {
			e.Log.Info("the memory limit lowers a default", "flag", "--"+flag, "bytes", fitting)
			*bytes = fitting
		}
	}
	if g != nil {
		g.memoryLimit, g.processMemory = limit, process.Configured
		fit("max-in-flight", &g.MaxInFlight, memplan.ForGateway(memplan.Limits{Own: limit}).Bodies)
	}
	if s == nil { // only a lone gateway needs a minimum heap: a broker's caches keep the heap large anyway
		membudget.SetMinHeap(memplan.MinHeap(usable))
	} else {
		s.memoryLimit = limit
		s.dedupMemory = memplan.ForBroker(usable).Dedup
		fit("tail-cache", &s.TailCache, memplan.ForBroker(limit).TailCache) // follows limit, because puts wait for this cache
		fit("archive-cache", &s.ArchiveCache, memplan.ForBroker(usable).ArchiveCache)
	}
}
