//go:build linux

package lab

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"shardstream/test/harness/cluster"
)

// The lab passes --certs and --insecure as environment variables, because releases without these
// flags ignore the variables.
const (
	certsVariable = "SHARDSTREAM_CERTS="
	insecure      = "SHARDSTREAM_INSECURE=true"
)

// initTLS sets l.TLS. With TLS, it creates the authority and the operator's certificate.
func (l *Lab) initTLS(ctx context.Context) error {
	help, err := l.Run(ctx, "broker", "--help")
	if l.TLS = !l.cfg.Insecure && strings.Contains(help, "--certs"); err != nil || !l.TLS {
		return err
	}
	if err := l.Certs(ctx, "init"); err != nil {
		return err
	}
	l.nodes.OperatorEnv, err = l.issue(ctx, "operator", "operator")
	return err
}

// issue creates a certificate if the lab uses TLS, and returns the holder's environment variables.
func (l *Lab) issue(ctx context.Context, role, name string) (env []string, err error) {
	if !l.TLS {
		return []string{insecure}, nil
	}
	return []string{certsVariable + filepath.Join(l.cfg.Dir, "certs", name)}, l.Certs(ctx, "issue", role, name)
}

// Certs runs `shardstream certs`. The processes read the files that this command writes.
func (l *Lab) Certs(ctx context.Context, args ...string) error {
	_, err := l.Run(ctx, append([]string{"certs", "--dir", filepath.Join(l.cfg.Dir, "certs")}, args...)...)
	return err
}

// AwaitCertificates waits until all processes use certificates that expire after the given time.
func (l *Lab) AwaitCertificates(ctx context.Context, after time.Time) error {
	return cluster.Poll(ctx, cluster.CommandPause, func(ctx context.Context) error {
		for _, p := range l.Processes() {
			expiry, err := p.Metric(ctx, `shardstream_certificate_expiry_timestamp_seconds{use="cluster"}`)
			if err != nil {
				return err
			}
			if int64(expiry) <= after.Unix() {
				return fmt.Errorf("%s still uses its previous certificate", p.Name)
			}
		}
		return nil
	})
}
