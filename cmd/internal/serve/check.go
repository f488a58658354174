package serve

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"shardstream/broker"
	"shardstream/broker/storage/identity"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway/access/audit"
	"shardstream/internal/awsconfig"
	"shardstream/stream"
)

// checkFlag is cli.StartupCheckFlag. With it, a server follows its usual start until it would serve, dial or write.
type checkFlag struct {
	StartupCheck bool `hidden:"" env:"-" help:"Check the settings and their files for 'version' and 'cluster install', and exit."`
}

// printReport completes the report of a startup check, and prints it. It runs before the checks, because 'cluster install' needs
// the report even if they fail and the operator skips them.
func (f checkFlag) printReport(e *cli.Env, r cli.StartupReport, t *tlsFlags, g *gatewayFlags) error {
	if !f.StartupCheck {
		return nil
	}
	_, awsCredentials := awsconfig.Files()
	r.Reloaded = append(r.Reloaded, t.Certs, t.TLSCert, t.TLSKey, g.Credentials, g.DeliveryRoles, g.KMSKeyring, g.Schemas, awsCredentials)
	r.AdminAddress = connect.Reachable(r.AdminAddress)
	if g.AuditLog != "-" && !strings.HasPrefix(g.AuditLog, "stream:") {
		r.AuditFile = g.AuditLog
	}
	return cli.PrintJSON(e.DirectStdout, r)
}

// check replaces the part of Run that opens the ports and the data directory.
func (c *BrokerCmd) check(e *cli.Env, cfg broker.Config) error {
	err := cmp.Or(
		checkIdentity(c.DataDir, c.NodeID),
		checkAddress("--grpc-listen", c.GRPCListen), checkAddress("--raft-listen", c.RaftListen),
		checkAddress("--gossip-listen", c.GossipListen), checkAddress("--http-listen", c.HTTPListen),
	)
	if err != nil || c.GatewayListen == "" {
		return err
	}
	p, err := c.newKinesisPort(e, cfg, c.GRPCListen)
	if err != nil {
		return err
	}
	return p.check(e, &c.gatewayFlags)
}

// check replaces the part of Run that opens the ports and the data directory.
func (c *DevCmd) check(e *cli.Env) error {
	p := c.newKinesisPort(c.GRPCListen)
	if c.Ephemeral {
		p.ownKeyring = "" // the start would not use DataDir
	} else if err := checkIdentity(c.DataDir, c.NodeID); err != nil {
		return err
	}
	return cmp.Or(checkAddress("--grpc-listen", c.GRPCListen), p.check(e, &c.gatewayFlags), checkAddress("--http-listen", c.HTTPListen))
}

// checkIdentity returns an error if the data directory belongs to another node or to a later release. It accepts a directory
// that this user can't read, because systemd changes the directory's owner at the start.
func checkIdentity(dir, nodeID string) error {
	if err := identity.Check(dir, stream.NodeID(nodeID)); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

// check returns the error that open or start would return.
func (p *kinesisPort) check(e *cli.Env, f *gatewayFlags) error {
	err := p.configure(e, f, checkAuditFile, func() (string, error) { return p.listen, checkAddress(p.flag, p.listen) })
	if err != nil {
		return err
	}
	defer p.pool.Close()
	if err := p.config.WithDefaults().Validate(); err != nil {
		return cli.Usagef("%w", err)
	}
	p.warnOfUpgradeSteps(e, f)
	return nil
}

// warnOfUpgradeSteps names the valid settings whose effect has changed since the previous release.
func (p *kinesisPort) warnOfUpgradeSteps(e *cli.Env, f *gatewayFlags) {
	if p.config.Credentials != nil && p.config.Credentials().NeedsEndMarker() {
		e.Log.Warn("end the credentials file with the line '...': without it, you can't remove a field such as streams or expires from an entry",
			"file", f.Credentials)
	}
	if f.DefaultCompression == "off" {
		e.Log.Warn("--default-compression off does not keep brokers from compressing stored records: " +
			"to keep a stream's files plain, run 'shardstream stream compression NAME off'")
	}
}

// checkAuditFile is like audit.File, but changes no file and returns no sink.
func checkAuditFile(path string) (audit.Sink, error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, unix.Access(filepath.Dir(path), unix.W_OK)
	case err == nil && !info.Mode().IsRegular():
		return nil, errors.New("not a regular file")
	}
	return nil, unix.Access(path, unix.R_OK|unix.W_OK)
}

// checkAddress returns an error for a privileged port, or for another machine's address. The port may be in use, because the
// server usually runs during its check.
func checkAddress(flag, address string) error {
	if address == "" {
		return nil
	}
	l, err := listen(flag, address)
	if err == nil {
		return l.Close()
	}
	if errors.Is(err, unix.EADDRINUSE) {
		return nil
	}
	return err
}
