package dns

import (
	"context"
	"errors"
	"net"
)

// System is the resolver of this process.
var System = NewResolver(confirmNotFound(lookupWith(net.DefaultResolver), lookupWith(&net.Resolver{StrictErrors: true})))

type lookupFunc = func(ctx context.Context, host string) ([]string, error)

func lookupWith(resolver *net.Resolver) lookupFunc {
	return func(ctx context.Context, host string) (ips []string, err error) {
		found, err := resolver.LookupIPAddr(ctx, host) // unlike LookupHost, it also ranks the entries of /etc/hosts
		for _, ip := range found {
			ips = append(ips, ip.String())
		}
		return ips, err
	}
}

// confirmNotFound returns a function that repeats a lookup with strict errors before it reports "no such host". Go's
// default resolver reports that for a short name even if the servers of its search domain have failed. A strict lookup
// alone would fail if only an unrelated search domain or the query for IPv6 addresses fails.
func confirmNotFound(lenient, strict lookupFunc) lookupFunc {
	return func(ctx context.Context, host string) ([]string, error) {
		ips, err := lenient(ctx, host)
		if isNotFound(err) {
			return strict(ctx, host)
		}
		return ips, err
	}
}

func isNotFound(err error) bool {
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	return ok && dnsErr.IsNotFound
}
