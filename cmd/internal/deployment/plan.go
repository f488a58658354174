package deployment

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
)

// minMachines is the smallest cluster that keeps its quorum when a machine fails. The limit also keeps a command that should
// add one machine from creating a second cluster in the wrong directory.
const minMachines = 3

// Machine runs one broker and one gateway.
type Machine struct {
	Host       string `json:"host"`
	Zone       string `json:"zone,omitempty"`
	Bootstraps bool   `json:"bootstraps,omitempty"` // false for a machine that was added later
}

// NodeID returns the broker's node id, which is also the name of the bundle.
func (m Machine) NodeID() string { return strings.ReplaceAll(m.Host, ":", "-") }

// EffectiveZone returns the machine's zone. By default each machine is a zone, so that its gateway reads from its broker.
func (m Machine) EffectiveZone() string { return cmp.Or(m.Zone, m.NodeID()) }

// holder returns the name of the machine's certificate for a role.
func (m Machine) holder(role mtls.Role) string { return mtls.MachineHolder(role, m.NodeID()) }

// Plan describes a deployment. It is the content of PlanFile.
type Plan struct {
	ID              string    `json:"id"`
	Machines        []Machine `json:"machines"`
	BootstrapExpect int       `json:"bootstrapExpect"`
	TLSHosts        []string  `json:"tlsHosts,omitempty"`
	Revisions       []string  `json:"revisions"` // see Manifest

	removed []Machine
}

// IsNew reports whether no bundle has been written yet, so that no machine can depend on the secrets.
func (p *Plan) IsNew() bool { return len(p.Revisions) == 0 }

// Removed returns the machines that Change has removed.
func (p *Plan) Removed() []Machine { return p.removed }

// Change adds machines in the form HOST[=ZONE], removes machines, and adds names to the gateways' certificates.
func (p *Plan) Change(add, remove, tlsHosts []string) error {
	named, before := make(map[string]bool), slices.Clone(p.Machines)
	for i, word := range slices.Concat(add, remove) {
		m, err := parseMachine(word)
		if err != nil {
			return fmt.Errorf("host %q: %w", word, err)
		}
		if named[m.NodeID()] {
			return fmt.Errorf("host %s is listed twice", m.Host)
		}
		named[m.NodeID()] = true
		if i < len(add) {
			p.add(m)
		} else if !p.remove(m) {
			return fmt.Errorf("--remove %s: the cluster has no such machine", word)
		}
	}
	// localhost must be the only machine, both before and after the change.
	if all := slices.Concat(before, p.Machines); slices.ContainsFunc(all, Machine.isLocal) && len(slices.Compact(all)) > 1 {
		return errors.New("other machines can't reach localhost, so a rehearsal needs its own --dir, and no other host")
	}
	// A whole cluster's worth of hosts, none of them known, probably means a second cluster and a forgotten --dir.
	isNamed := func(m Machine) bool { return named[m.NodeID()] }
	if len(before) > 0 && len(add) >= minMachines && !slices.ContainsFunc(before, isNamed) {
		return fmt.Errorf("the directory already has a cluster with other hosts: for a second cluster, name another directory with --dir; "+
			"to add these hosts to the existing cluster, also list one of its hosts, such as %s", before[0].Host)
	}
	if p.IsRehearsal() {
		tlsHosts = append(tlsHosts, "127.0.0.1") // the playground's address
	}
	for _, word := range tlsHosts {
		host := canonicalHost(word)
		if !authority.ValidHost(host) {
			return fmt.Errorf("--tls-host %q: want a DNS name or an IP address, without a port", word)
		}
		if !slices.Contains(p.TLSHosts, host) {
			p.TLSHosts = append(p.TLSHosts, host)
		}
	}
	if p.IsNew() {
		p.BootstrapExpect = max(len(p.Machines), minMachines) // a rehearsal has several brokers on one machine
	}
	return p.check()
}

func (p *Plan) indexOf(m Machine) int {
	return slices.IndexFunc(p.Machines, func(other Machine) bool { return other.NodeID() == m.NodeID() })
}

func (p *Plan) add(m Machine) {
	if i := p.indexOf(m); i >= 0 {
		p.Machines[i].Zone = cmp.Or(m.Zone, p.Machines[i].Zone)
		return
	}
	m.Bootstraps = p.IsNew()
	p.Machines = append(p.Machines, m)
}

func (p *Plan) remove(m Machine) (found bool) {
	i := p.indexOf(m)
	if i >= 0 {
		p.Machines = slices.Delete(p.Machines, i, i+1)
		p.removed = append(p.removed, m)
	}
	return i >= 0
}

func (p *Plan) check() error {
	switch {
	case p.IsRehearsal():
	case len(p.Machines) < minMachines && p.IsNew():
		return errors.New("a new cluster needs at least three hosts, or localhost for a rehearsal; to change an existing cluster, name its directory with --dir")
	case len(p.Machines) < minMachines:
		return errors.New("a cluster needs at least three machines: add the replacement first")
	}
	hasZones := slices.ContainsFunc(p.Machines, func(m Machine) bool { return m.Zone != "" })
	for _, m := range p.Machines {
		if hasZones && m.Zone == "" {
			return fmt.Errorf("host %s has no zone, but other hosts do: write %[1]s=ZONE", m.Host)
		}
	}
	return nil
}

// seeds returns the addresses through which servers and operators find the cluster. These are only the oldest machines,
// so that adding a machine changes no file on the others.
func (p *Plan) seeds(port string) (addresses []string) {
	for _, m := range p.Machines[:min(max(p.BootstrapExpect, minMachines), len(p.Machines))] {
		addresses = append(addresses, net.JoinHostPort(m.Host, port))
	}
	return addresses
}

const (
	dnsLabel = `[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?`
	// maxHostLength keeps a broker's gossip metadata, which has up to four host names, within its limit of 512 bytes.
	maxHostLength = 72
)

func parseMachine(word string) (Machine, error) {
	host, zone, hasZone := strings.Cut(word, "=")
	m := Machine{Host: canonicalHost(host), Zone: zone}
	ip, _ := netip.ParseAddr(m.Host)
	switch {
	case hasZone && !isPlainName(zone):
		return m, errors.New("want a zone of 1 to 63 letters, digits, '_', '.' or '-' after the =")
	case m.isLocal() && hasZone:
		return m, errors.New("a rehearsal has no zones")
	case ip.IsValid() && (!ip.IsGlobalUnicast() || ip.Zone() != ""):
		return m, errors.New("other machines can't reach this address; to rehearse on one machine, run 'shardstream cluster init localhost'")
	case ip.IsValid():
	case strings.ContainsAny(host, ", "):
		return m, errors.New("give each host as a separate argument")
	case strings.Trim(m.Host, "0123456789.-") == "" || !regexp.MustCompile(`^(`+dnsLabel+`\.)*`+dnsLabel+`$`).MatchString(m.Host):
		return m, errors.New("want a DNS name or an IP address, without a user or a port")
	case regexp.MustCompile(`\.\d+$|^(\d+\.){3}[^.]+$`).MatchString(m.Host):
		return m, errors.New("this looks like a mistyped IPv4 address")
	case len(m.Host) > maxHostLength:
		return m, fmt.Errorf("want a name of at most %d characters, or an IP address", maxHostLength)
	}
	return m, nil
}

func isPlainName(s string) bool { return regexp.MustCompile(`^\w[\w.-]{0,62}$`).MatchString(s) }

// canonicalHost returns the same text for all spellings of a name or an address.
func canonicalHost(host string) string {
	host = strings.TrimSpace(host)
	if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return ip.Unmap().String()
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}
