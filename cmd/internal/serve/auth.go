package serve

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"github.com/prometheus/client_golang/prometheus"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/cluster/brokers"
	"shardstream/internal/operatortoken"
)

type authFlags struct {
	Auth               string `enum:"none,sigv4" default:"none" help:"Client authentication: allow everyone (none), or only clients that sign with an access key of --credentials (sigv4)."`
	Credentials        string `placeholder:"FILE" help:"YAML file with access keys, roles and their permissions. Changes take effect within seconds."`
	AuthRegion         string `name:"auth-region" placeholder:"REGION" help:"Region that requests must be signed for (default: any)."`
	KubernetesAudience string `placeholder:"NAME" help:"Trust the tokens that this pod's Kubernetes cluster issues for this audience. The identities in --credentials define their permissions."`
	Insecure           bool   `help:"Start even if other machines can reach a port that does not authenticate its clients."`
}

// open reads and watches the credentials file, and makes report follow its state. It returns a function for the file's latest
// valid content, or nil if requests are not authenticated.
func (f *authFlags) open(e *cli.Env, report *brokers.File) (func() *credentials.Set, error) {
	switch {
	case f.Auth == "none" && f.Credentials != "":
		return nil, cli.Usagef("--credentials %s has no effect without --auth sigv4: give --auth sigv4 too", f.Credentials)
	case f.Auth == "none" && f.AuthRegion != "":
		return nil, cli.Usagef("--auth-region %s: give --auth sigv4 too", f.AuthRegion)
	case f.Auth == "none" && f.KubernetesAudience != "":
		return nil, cli.Usagef("--kubernetes-audience %s: give --auth sigv4 too", f.KubernetesAudience)
	case f.Auth == "none":
		return nil, nil
	case f.Credentials == "":
		return nil, cli.Usagef("--auth sigv4 needs --credentials FILE, with the access keys that may call")
	}
	file, err := reportedFile[credentials.Set]{
		path: f.Credentials, parse: credentialsParser(f.Credentials, f.KubernetesAudience), revoke: (*credentials.Set).Revoke,
		digest:  func(s *credentials.Set, _ []byte) string { return s.Digest() },
		missing: func(s *credentials.Set) []error { return s.Missing },
	}.open(report)
	if err != nil {
		return nil, cli.Usagef("--credentials %s: %w", f.Credentials, err)
	}
	file.Sources = (*credentials.Set).Sources
	warn := func(s *credentials.Set) {
		logMissing(e, f.Credentials, s.Missing)
		for _, change := range s.Changes {
			logGains(e, f.Credentials, change.Who, change.Gained())
		}
		for _, warning := range s.Warnings {
			e.Log.Warn("the credentials file has a permission without effect", "file", f.Credentials, "warning", warning)
		}
		if len(s.WeakSecrets) > 0 { // logs and support bundles have more readers than the file, so name no key
			e.Log.Warn("the credentials file has a weak secret: run 'shardstream access check' on the file to find it",
				"file", f.Credentials)
		}
		for _, path := range s.FilesWithSecrets(f.Credentials) {
			if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
				e.Log.Warn("every user of this machine can read secret keys: chmod o-r this file", "file", path)
			}
		}
	}
	warn(file.Current())
	e.Metrics.MustRegister(faultyGauge(prometheus.GaugeOpts{
		Name: "shardstream_credentials_file_faulty",
		Help: "1 if the gateway can't use the changed file of --credentials, or has disabled entries of it.",
	}, report))
	e.Background(func(ctx context.Context) { file.Watch(ctx, e.Log, warn) })
	return file.Current, nil
}

// credentialsParser returns a function that parses the first content of a credentials file, and then
// each change.
func credentialsParser(path, kubernetesAudience string) func([]byte) (*credentials.Set, error) {
	var inUse *credentials.Set
	return func(text []byte) (s *credentials.Set, err error) {
		if inUse == nil {
			settings := credentials.Settings{Dir: filepath.Dir(path), KubernetesAudience: kubernetesAudience, CheckFiles: true}
			s, err = settings.Parse(text)
		} else {
			s, err = inUse.Next(text)
		}
		if err == nil {
			inUse = s
		}
		return s, err
	}
}

// logMissing logs what a changed file of keys or roles lacks.
func logMissing(e *cli.Env, path string, missing []error) {
	for _, value := range missing {
		e.Log.Error("a changed file has an error, and applies only in part; correct it before the next start", "file", path, "error", value)
	}
}

// logGains logs the new rights that a changed file gives to a key, a role or a tenant.
func logGains(e *cli.Env, path, who string, gains []string) {
	if len(gains) > 0 {
		e.Log.Warn("a changed file grants new permissions", "file", path, "to", who, "gains", strings.Join(gains, "; "))
	}
}

// AfterApply refuses a security setting that is empty in the environment or in the config file. An unset variable in a template
// produces such a value, and the server would silently fall back to a default that protects nothing. An empty flag on the
// command line is taken as deliberate. Each setting below matters only if no other setting shows that the user has chosen its
// effect. kong calls AfterApply.
func (f *authFlags) AfterApply(ctx *kong.Context) error {
	given, empty := make(map[string]bool), make(map[string]bool)
	for _, flag := range ctx.Flags() {
		given[flag.Name] = cli.IsInEnvironment(flag) || slices.ContainsFunc(ctx.Path, func(p *kong.Path) bool { return p.Flag == flag })
		empty[flag.Name] = given[flag.Name] && !cli.IsOnCommandLine(ctx, flag) && flag.Target.IsZero()
	}
	openByDefault := !given["auth"] && !f.Insecure
	for _, s := range []struct {
		name, effect string
		matters      bool
	}{
		{"config", "let anyone call", openByDefault},
		{"credentials", "let anyone call", openByDefault},
		{"certs", "turn off TLS within the cluster", !f.Insecure},
		{"auth-region", "accept signatures for all regions", f.Auth != "none"},
		{"delivery-roles", "let channels use any role", ctx.Command() == "dev" && !given["delivery-endpoint"]},
	} {
		if empty[s.name] && s.matters {
			return fmt.Errorf("%s is empty in the environment or the config file, which would %s: give it a value, remove it, "+
				"or confirm that with --%[1]s=", s.name, s.effect)
		}
	}
	return nil
}

// checkOpenPort checks a port that does not authenticate its clients. If other machines can
// reach the port, it returns an error, or logs a warning with --insecure.
func (f *authFlags) checkOpenPort(e *cli.Env, flag, address, remedy string) error {
	at, err := net.ResolveTCPAddr("tcp", address)
	switch {
	case err != nil:
		return fmt.Errorf("%s %s: %w", flag, address, err)
	case at.IP.IsLoopback():
	case f.Insecure:
		e.Log.Warn("--insecure: anyone who reaches this port can read, write and delete every stream", "flag", flag, "address", address)
	default:
		return cli.Usagef("%s %s would give anyone on the network full access: %s, or accept that with --insecure", flag, address, remedy)
	}
	return nil
}

// protectOperatorPort returns the token that callers of dev's operator port need. The token is "" without access keys,
// and for a port that --insecure has opened to the network.
func (f *authFlags) protectOperatorPort(e *cli.Env, port net.Addr) string {
	if f.Auth == "none" || !port.(*net.TCPAddr).IP.IsLoopback() {
		return ""
	}
	token := rand.Text()
	if err := operatortoken.Save(port, token); err != nil {
		e.Log.Warn("operator commands can't use this server: set XDG_CACHE_HOME to a writable directory for its token", "error", err)
	}
	return token
}
