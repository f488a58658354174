// Package certs gives tests an authority and its certificates.
package certs

import (
	"path/filepath"
	"testing"
	"time"

	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
)

// Authority lasts as long as its test.
type Authority struct {
	*authority.Authority
	t   testing.TB
	dir string
}

func New(t testing.TB) *Authority {
	dir := t.TempDir()
	a, err := authority.Init(dir)
	if err != nil {
		t.Fatal(err)
	}
	return &Authority{a, t, dir}
}

// Folder issues a certificate that expires after the given time, and returns its folder.
func (a *Authority) Folder(name string, role mtls.Role, valid time.Duration) string {
	if err := a.Issue(authority.Holder{Name: name, Role: role, Hosts: []string{"127.0.0.1"}, Expiry: time.Now().Add(valid)}); err != nil {
		a.t.Fatal(err)
	}
	return filepath.Join(a.dir, name)
}

// Identity returns an identity whose name is its role.
func (a *Authority) Identity(role mtls.Role, mode mtls.Mode) *mtls.Identity {
	if mode == mtls.Off {
		return nil
	}
	id, err := mtls.Open(mtls.Config{Dir: a.Folder(string(role), role, 365*24*time.Hour), Roles: mtls.Roles, Mode: mode})
	if err != nil {
		a.t.Fatal(err)
	}
	return id
}
