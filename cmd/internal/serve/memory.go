package serve

import (
	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/internal/membudget"
	"shardstream/internal/memplan"
)

// fitMemory lowers the budgets that the user has not set to their parts of the process's memory limit. g or s is nil if the
// process has no gateway or no broker. If it has both, each gets half.
func fitMemory(e *cli.Env, command *kong.Context, g *gatewayFlags, s *storageFlags) {
	limit := membudget.Limit()
	if g != nil && s != nil {
		limit /= 2
	}
	fit := func(flag string, bytes *int64, fitting int64) {
		if fitting < *bytes && cli.OriginOf(command, flag).Rank == cli.ByDefault {
			e.Log.Info("the memory limit lowers a default", "flag", "--"+flag, "bytes", fitting)
			*bytes = fitting
		}
	}
	if g != nil {
		g.memoryLimit, g.processMemory = limit, membudget.Limit()
		fit("max-in-flight", &g.MaxInFlight, memplan.ForGateway(memplan.Limits{Own: limit}).Bodies)
	}
	if s == nil { // a broker's caches keep the heap large
		membudget.SetMinHeap(memplan.MinHeap(limit))
	} else {
		s.memoryLimit = limit
		plan := memplan.ForBroker(limit)
		fit("tail-cache", &s.TailCache, plan.TailCache)
		fit("archive-cache", &s.ArchiveCache, plan.ArchiveCache)
	}
}
