package advice

import "strings"

// Route is how a command reaches a cluster.
type Route int

// The routes.
const (
	Local Route = iota // the command calls no cluster
	Gateway
	Brokers
	Either
)

// routes has the route of each command, or of its group. A test compares it with the commands' flags, and with the
// console's lib/advice.ts.
var routes = map[string]Route{
	"access explain": Gateway,
	"bench":          Gateway,
	"channel":        Gateway,
	"fault":          Gateway,
	"mapping":        Gateway,
	"mirror":         Gateway,
	"put":            Gateway,
	"queue":          Gateway,
	"search":         Gateway,
	"stream":         Gateway,
	"tail":           Gateway,
	"usage":          Gateway,
	"work":           Gateway,

	"archive":               Brokers,
	"backup":                Brokers,
	"cluster":               Brokers,
	"stream list --deleted": Brokers,
	"stream protect":        Brokers, // a secured gateway rejects it
	"stream purge":          Brokers,
	"stream restore":        Brokers,
	"stream undelete":       Brokers,
	"stream unprotect":      Brokers, // a secured gateway rejects it
	"support-bundle":        Brokers,

	"consumers":          Either,
	"stream compression": Either,
	"stream describe":    Either,
	"stream fence":       Either,
	"stream list":        Either,
	"stream trim":        Either,
	"stream unfence":     Either,

	"cluster install": Local,
	"cluster init":    Local,
}

// RouteOf returns the route of the command with these arguments.
func RouteOf(args []string) Route {
	for n := min(len(args), 3); n > 0; n-- {
		if route, ok := routes[strings.Join(args[:n], " ")]; ok {
			return route
		}
	}
	return Local
}
