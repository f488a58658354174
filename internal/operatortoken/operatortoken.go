// Package operatortoken protects a gRPC port on the loopback interface from the machine's other users.
//
// The server saves a random token in a file that only its user can read, and that user's clients send the token with each
// call. Each start has a new token, so another user who listens at the same address later learns nothing of use.
package operatortoken

import (
	"errors"
	"net"
	"os"
	"path/filepath"
)

// Header is the gRPC header that carries the token.
const Header = "shardstream-operator-token"

func pathOf(server net.Addr) (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "shardstream", "operator-"+server.String()), err
}

// Save stores the token of the server at an address. The file outlasts the server, and the next start overwrites it in
// place, which works on a full disk too.
func Save(server net.Addr, token string) error {
	path, err := pathOf(server)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	n, err := f.WriteString(token)
	return errors.Join(err, f.Truncate(int64(n)), f.Close())
}

// Find returns the token of the server at an address, or "" if this user has none.
func Find(server net.Addr) string {
	if at, isTCP := server.(*net.TCPAddr); !isTCP || !at.IP.IsLoopback() {
		return ""
	}
	path, err := pathOf(server)
	if err != nil {
		return ""
	}
	token, _ := os.ReadFile(path) // most servers need no token
	return string(token)
}
