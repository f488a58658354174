package main

import (
	"context"
	"fmt"
	"net"
	"os"

	"shardstream/gateway/credentials"
	"shardstream/internal/reload"
)

type authFlags struct {
	Auth        string `enum:"none,sigv4" default:"none" help:"Who may call: everyone (none), or clients that sign with an access key of --credentials (sigv4)."`
	Credentials string `placeholder:"FILE" help:"YAML file with access keys and their permissions. Changes take effect within seconds."`
	AuthRegion  string `name:"auth-region" placeholder:"REGION" help:"Region that requests must be signed for (default: any)."`
	Insecure    bool   `help:"Start even if other machines can reach a port that does not authenticate its clients."`
}

// open returns a function for the latest valid content of the credentials file. It
// returns nil if requests are not authenticated.
func (f *authFlags) open(e *env) (func() *credentials.Set, error) {
	switch {
	case f.Auth == "none" && f.Credentials != "":
		return nil, usagef("--credentials %s has no effect without --auth sigv4: give --auth sigv4 too", f.Credentials)
	case f.Auth == "none" && f.AuthRegion != "":
		return nil, usagef("--auth-region %s: give --auth sigv4 too", f.AuthRegion)
	case f.Auth == "none":
		return nil, nil
	case f.Credentials == "":
		return nil, usagef("--auth sigv4 needs --credentials FILE, with the access keys that may call")
	}
	file, err := reload.Open(func(c [][]byte) (*credentials.Set, error) { return credentials.Parse(c[0]) }, f.Credentials)
	if err != nil {
		return nil, usagef("--credentials %s: %w", f.Credentials, err)
	}
	warnIfReadable := func(*credentials.Set) {
		if info, err := os.Stat(f.Credentials); err == nil && info.Mode().Perm()&0o004 != 0 {
			e.log.Warn("every user of this machine can read the secret keys: chmod o-r the credentials file", "file", f.Credentials)
		}
	}
	warnIfReadable(nil)
	e.background(func(ctx context.Context) { file.Watch(ctx, e.log, warnIfReadable) })
	return file.Current, nil
}

// checkOpenPort checks a port that does not authenticate its clients. If other machines can
// reach the port, it returns an error, or logs a warning with --insecure.
func (f *authFlags) checkOpenPort(e *env, flag, address, remedy string) error {
	at, err := net.ResolveTCPAddr("tcp", address)
	switch {
	case err != nil:
		return fmt.Errorf("%s %s: %w", flag, address, err)
	case at.IP.IsLoopback():
	case f.Insecure:
		e.log.Warn("--insecure: anyone who reaches this port can read, write and delete every stream", "flag", flag, "address", address)
	default:
		return usagef("%s %s would give anyone on the network full access: %s, or accept that with --insecure", flag, address, remedy)
	}
	return nil
}
