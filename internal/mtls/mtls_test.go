package mtls_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
	"shardstream/test/harness/certs"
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

func TestUnusableKeyKeepsNoRemovedAuthority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, retired := certs.New(t), certs.New(t)
		dir, other := own.Folder("b", mtls.Broker, time.Hour), retired.Folder("b", mtls.Broker, time.Hour)
		ownCA, retiredCA := readFile(t, dir, mtls.AuthorityFile), readFile(t, other, mtls.AuthorityFile)
		write := func(dir, name, text string) {
			if err := os.WriteFile(dir+"/"+name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		open := func(dir string) *mtls.Identity {
			write(dir, mtls.AuthorityFile, ownCA+retiredCA)
			id, err := mtls.Open(mtls.Config{Dir: dir, Roles: mtls.Roles})
			if err != nil {
				t.Fatal(err)
			}
			return id
		}
		server := open(dir)
		go server.Watch(t.Context())
		honest, thief := connect(t, own.Identity(mtls.Gateway, mtls.Require), server), connect(t, open(other), server)
		write(dir, mtls.KeyFile, "rubbish")
		for _, authorities := range []string{"rubbish", retiredCA, ownCA} {
			write(dir, mtls.AuthorityFile, authorities)
			time.Sleep(time.Minute) // simulated time
			if !works(honest) || works(thief) == (authorities == ownCA) {
				t.Errorf("a peer of the own CA is locked out, or the other CA's trust is wrong, with %s", authorities)
			}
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

// logging returns a broker whose certificate expires in an hour, and its log.
func logging(t *testing.T, a *certs.Authority) (*mtls.Identity, *strings.Builder) {
	log := new(strings.Builder)
	id, err := mtls.Open(mtls.Config{Dir: a.Folder("b", mtls.Broker, time.Hour), Roles: mtls.Roles, Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	return id, log
}

func TestOwnExpiryIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := certs.New(t)
		id, log := logging(t, a)
		other := a.Identity(mtls.Broker, mtls.Require)
		old := connect(t, id, other)
		time.Sleep(2 * time.Hour) // simulated time
		if !works(old) || works(connect(t, id, other)) || works(connect(t, id, other)) || strings.Count(log.String(), "certs renew") != 1 {
			t.Errorf("want only the open connection to work, and one line with advice: %s", log)
		}
	})
}

// TestHostileCertificates sends certificates that are made to fill the log or to use processor time.
func TestHostileCertificates(t *testing.T) {
	key, _ := ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	selfSigned := func(host string) []byte {
		c := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, URIs: []*url.URL{{Scheme: "x", Host: host}}}
		der, _ := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
		return der
	}
	var long [][]byte
	for _, host := range "abcdef" {
		long = append(long, selfSigned(string(host)))
	}
	for want, chain := range map[string][][]byte{"cannot parse URI": {selfSigned(strings.Repeat(".", 200_000))}, "a chain of 6": long} {
		server, log := logging(t, certs.New(t))
		l := bufconn.Listen(1 << 20)
		go func() {
			far, _ := l.Dial()
			_ = tls.Client(far, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: key}}}).Handshake()
		}()
		near, _ := l.Accept()
		_, err := server.Server(near, mtls.Roles...).Read(nil)
		if err == nil || log.Len() > 1000 || !strings.Contains(log.String(), want) {
			t.Errorf("%v; want %q in a short line, got %d bytes: %.400s", err, want, log.Len(), log)
		}
	}
}

// TestUnreadConnectionsAreBounded accepts connections faster than the server reads them.
func TestUnreadConnectionsAreBounded(t *testing.T) {
	server := certs.New(t).Identity(mtls.Broker, mtls.Require)
	conns := make([]net.Conn, 1000)
	for i := range conns {
		_, socket := net.Pipe()
		conns[i] = server.Server(socket)
	}
	if conns[0].SetDeadline(time.Time{}) == nil {
		t.Error("the oldest connection is still open")
	}
}
