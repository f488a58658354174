// Package operatortoken protects a gRPC port on the loopback interface from the machine's other users.
//
// The server saves a random token in a file that only its user can read, and that user's clients send the token with each
// call. Each start has a new token, so another user who listens at the same address later learns nothing of use.
package operatortoken

import (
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

// Save stores the token of the server at an address. The server calls remove when it stops.
func Save(server net.Addr, token string) (remove func(), err error) {
	path, err := pathOf(server)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	if err := os.WriteFile(path, []byte(token), 0o600); err != nil {
		return nil, err
	}
	return func() {
		if Find(server) == token { // a later server may have replaced the file
			_ = os.Remove(path)
		}
	}, nil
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
