//go:build linux

package lab

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/net/dns/dnsmessage"

	"shardstream/test/faults/chaos/network"
)

// Names selects the addresses for which a cluster uses DNS names.
type Names int

const (
	NoNames   Names = iota
	SeedNames       // --join, --brokers and --broker, as with the Helm chart
	AllNames        // also --advertise, as with Docker Compose
)

const (
	domain     = ".chaos.test"
	allBrokers = "brokers" + domain
)

// NameServer serves the names of the brokers. To make it slow or unresponsive, degrade the links of its host.
type NameServer struct {
	Host    *network.Host
	Failing atomic.Bool // it responds with SERVFAIL
}

func (l *Lab) resolvConf() string { return filepath.Join(l.cfg.Dir, "resolv.conf") }

// startNameServers starts two name servers, if the cluster uses names.
func (l *Lab) startNameServers() error {
	if l.cfg.Names == NoNames {
		return nil
	}
	var conf []byte
	for _, name := range []string{"dns-1", "dns-2"} {
		host, err := l.Network.AddHost(name)
		if err != nil {
			return err
		}
		var conn net.PacketConn
		err = host.Inside(func() (err error) {
			conn, err = net.ListenPacket("udp4", host.Address+":53")
			return err
		})
		if err != nil {
			return err
		}
		server := &NameServer{Host: host}
		l.NameServers = append(l.NameServers, server)
		l.nodes.Cleanup(func() { _ = conn.Close() })
		l.running.Go(func() { server.serve(conn, l.addressesOf) })
		conf = fmt.Appendln(conf, "nameserver", host.Address)
	}
	return os.WriteFile(l.resolvConf(), conf, 0o644)
}

func (l *Lab) addressesOf(name string) (ips []netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.Brokers {
		if name == allBrokers || name == b.Name+domain {
			ips = append(ips, netip.MustParseAddr(b.Host.Address))
		}
	}
	return ips
}

// serve responds to queries until conn is closed.
func (s *NameServer) serve(conn net.PacketConn, addressesOf func(name string) []netip.Addr) {
	packet := make([]byte, 1500)
	for {
		n, client, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(packet[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		m.Response, m.Authoritative, m.Additionals = true, true, nil
		q := m.Questions[0]
		switch ips := addressesOf(strings.TrimSuffix(q.Name.String(), ".")); {
		case s.Failing.Load():
			m.RCode = dnsmessage.RCodeServerFailure
		case ips == nil:
			m.RCode = dnsmessage.RCodeNameError
		case q.Type == dnsmessage.TypeA:
			for _, ip := range ips {
				header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
				m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: ip.As4()}})
			}
		}
		if response, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(response, client) // the client asks again
		}
	}
}

// useNames replaces the addresses in a command of a host with names, and gives the command the lab's resolv.conf.
func (l *Lab) useNames(host *network.Host, cmd *exec.Cmd) {
	if l.cfg.Names == NoNames {
		return
	}
	values := map[string]string{"--join": allBrokers + ":7072", "--brokers": allBrokers + ":7070", "--broker": allBrokers + ":7070"}
	if l.cfg.Names == AllNames {
		values["--advertise"] = host.Name + domain
	}
	for i, arg := range cmd.Args {
		if value, ok := values[arg]; ok {
			cmd.Args[i+1] = value
		}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS} // only this process sees the mount
	cmd.Path = "/bin/sh"
	cmd.Args = append([]string{"sh", "-c", `mount -n --bind "$0" /etc/resolv.conf && exec "$@"`, l.resolvConf()}, cmd.Args...)
}
