package main

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"shardstream/gateway/credentials"
	"shardstream/internal/wait"
)

type authFlags struct {
	Auth        string `enum:"none,sigv4" default:"none" help:"Who may call: everyone (none), or clients that sign with an access key of --credentials (sigv4)."`
	Credentials string `placeholder:"FILE" help:"YAML file with access keys and their permissions. Changes take effect within seconds."`
	AuthRegion  string `name:"auth-region" placeholder:"REGION" help:"Region that requests must be signed for (default: any)."`
}

// open reads the credentials file. It returns nil if requests are not authenticated.
func (f *authFlags) open(logger *slog.Logger) (*credentialsFile, error) {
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
	file := &credentialsFile{path: f.Credentials, logger: logger}
	if err := file.load(); err != nil {
		return nil, usagef("--credentials %s: %w", f.Credentials, err)
	}
	return file, nil
}

// warnIfOpen logs a warning if other machines can reach a gateway that does not
// authenticate requests.
func (f *authFlags) warnIfOpen(at net.Addr, logger *slog.Logger) {
	if f.Auth == "none" && !isLoopback(at) {
		logger.Warn("ANYONE WHO REACHES THIS PORT CAN READ, WRITE AND DELETE EVERY STREAM: requests are not authenticated. Use --auth sigv4, keep the port behind a firewall, or listen on 127.0.0.1",
			"listen", at.String())
	}
}

// credentialsCheck is how often the gateway rereads the credentials file. The modification time does
// not show every change: Kubernetes replaces secrets by swapping a link.
const credentialsCheck = 2 * time.Second

// credentialsFile holds the latest valid content of the file that --credentials names.
type credentialsFile struct {
	path    string
	logger  *slog.Logger
	current atomic.Pointer[credentials.Set]

	// After the first load, only the goroutine of watch uses these fields.
	text   []byte // as last read, valid or not
	failed string // the last error that was logged
}

// load reads the file and uses it if it has changed.
func (f *credentialsFile) load() error {
	text, err := os.ReadFile(f.path)
	if err != nil {
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			err = pathErr.Err
		}
		return err
	}
	if f.text != nil && bytes.Equal(text, f.text) {
		return nil
	}
	f.text = append([]byte{}, text...)
	set, err := credentials.Parse(text)
	if err != nil {
		return err
	}
	if info, err := os.Stat(f.path); err == nil && info.Mode().Perm()&0o004 != 0 {
		f.logger.Warn("every user of this machine can read the secret keys: chmod o-r the credentials file", "file", f.path)
	}
	f.current.Store(set)
	return nil
}

func (f *credentialsFile) watch(ctx context.Context, every time.Duration) {
	for wait.For(ctx, every) == nil {
		f.reload()
	}
}

// reload loads the file. It logs each change, and each new error, once.
func (f *credentialsFile) reload() {
	before := f.current.Load()
	err := f.load()
	switch now := f.current.Load(); {
	case err != nil && err.Error() != f.failed:
		f.failed = err.Error()
		f.logger.Error("the credentials file can't be used, the previous content stays in use", "file", f.path, "error", err)
	case now != before:
		f.failed = ""
		f.logger.Info("the credentials file has changed and is in use", "file", f.path, "access_keys", now.Len())
	}
}

// isLoopback reports whether only this machine reaches an address.
func isLoopback(a net.Addr) bool {
	t, ok := a.(*net.TCPAddr)
	return ok && t.IP.IsLoopback()
}
