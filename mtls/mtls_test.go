package mtls_test

import (
	"context"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"shardstream/mtls"
	"shardstream/mtls/authority"
	"shardstream/test/certs"
)

// connect returns a connection from client to a server that echoes, or nil if the dial fails.
func connect(t *testing.T, client, server *mtls.Identity) net.Conn {
	l := bufconn.Listen(1 << 16)
	go func() {
		conn, _ := server.Listener(l, mtls.Roles...).Accept()
		defer conn.Close()
		_, _ = io.Copy(conn, conn)
	}()
	conn, err := client.Dialer(func(context.Context, string) (net.Conn, error) { return l.Dial() })(t.Context(), "")
	if err == nil {
		t.Cleanup(func() { conn.Close() })
	}
	return conn
}

func works(conn net.Conn) bool {
	if conn == nil {
		return false
	}
	echo := make([]byte, 2)
	_, _ = io.WriteString(conn, "hi")
	_, _ = io.ReadFull(conn, echo)
	return string(echo) == "hi"
}

func TestModes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := certs.New(t)
		modes := []mtls.Mode{mtls.Off, mtls.Accept, mtls.Prefer, mtls.Require}
		for i, from := range modes {
			for j, to := range modes {
				x, y := a.Identity(mtls.Broker, from), a.Identity(mtls.Broker, to)
				if got := works(connect(t, x, y)) && works(connect(t, y, x)); got != (max(i-j, j-i) <= 1) {
					t.Errorf("%s and %s understand each other: %v", from, to, got)
				}
			}
		}
	})
}

func TestFalseBrokersAreNotCalled_I23(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := certs.New(t)
		for name, server := range map[string]*mtls.Identity{
			"no TLS": nil, "another authority": certs.New(t).Identity(mtls.Broker, mtls.Require), "a gateway": a.Identity(mtls.Gateway, mtls.Require),
		} {
			if connect(t, a.Identity(mtls.Gateway, mtls.Require), server) != nil {
				t.Errorf("%s passes for a broker", name)
			}
		}
	})
}

// TestRotationLocksOutAStolenKey also checks that processes in neighbouring steps understand each other.
func TestRotationLocksOutAStolenKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := certs.New(t)
		server, stolen := a.Identity(mtls.Broker, mtls.Require), a.Identity(mtls.Operator, mtls.Require)
		go server.Watch(t.Context())
		secret := func(name string) []byte {
			text, _ := os.ReadFile(a.Folder("broker", mtls.Broker, time.Hour) + "/" + name)
			return text
		}
		key, gossip := secret(mtls.KeyFile), secret(mtls.GossipFile)
		thief := connect(t, stolen, server)
		for _, step := range []authority.Step{authority.Add, authority.Add, authority.Use, authority.Use, authority.Retire, authority.Retire} {
			behind := a.Identity(mtls.Broker, mtls.Require)
			if err := a.Rotate(step); err != nil {
				t.Fatal(err)
			}
			honest := connect(t, behind, server)
			time.Sleep(time.Minute) // simulated time
			if !works(honest) || !works(connect(t, behind, server)) || !works(connect(t, server, behind)) {
				t.Errorf("%s locks out a broker that is one step behind", step)
			}
			if got := works(thief); got != (step != authority.Retire) {
				t.Errorf("after %s, the thief's connection works: %v", step, got)
			}
		}
		if slices.Equal(key, secret(mtls.KeyFile)) || slices.Equal(gossip, secret(mtls.GossipFile)) {
			t.Error("a secret has survived the rotation")
		}
	})
}

// TestSilentClientsAreBounded opens 1,000 connections that send nothing.
func TestSilentClientsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := certs.New(t)
		server := a.Identity(mtls.Broker, mtls.Prefer)
		slow := connect(t, nil, server) // the oldest handshake, from another host than the flood
		synctest.Wait()
		for range 1000 {
			_, socket := net.Pipe()
			go server.Server(fromAttacker{socket}).Read(nil)
		}
		if synctest.Wait(); server.Refused() < 700 || !works(slow) || !works(connect(t, server, server)) {
			t.Errorf("%d silent clients are closed, or a good client is locked out", server.Refused())
		}
		if time.Sleep(time.Minute); server.Refused() != 1000 { // simulated time
			t.Errorf("only %d silent clients have timed out", server.Refused())
		}
	})
}

type fromAttacker struct{ net.Conn }

func (fromAttacker) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }
