package deployment

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/internal/dns"
)

// System is what an Installer needs from a machine, apart from its files.
type System interface {
	// CheckAddress returns an error unless a name or an IP address leads to this machine.
	CheckAddress(ctx context.Context, host string) error
	LookupUser(name string) (Account, error)
	// Unit returns an error if the service's unit is not installed, or has unsupported changes.
	Unit(ctx context.Context, s service) (Unit, error)
	Process(ctx context.Context, unit string) (Process, error)
	// Check runs a server's startup checks.
	Check(ctx context.Context, p preview, s *server) (cli.StartupReport, error)
	// Start enables and starts a unit.
	Start(ctx context.Context, unit string) error
	Restart(ctx context.Context, unit string) error
	// Reload makes systemd read the unit files again.
	Reload(ctx context.Context) error
}

// Account is a user of the operating system.
type Account struct {
	UID, GID int
	Groups   []uint32
	Home     string
}

// Systemd is the System of this machine.
type Systemd struct{}

const (
	lookupTimeout    = 30 * time.Second
	systemctlTimeout = 3 * time.Minute // a start waits for network-online.target
	// startupWatch is how long a new server must stay up to count as started. Start can't wait for readiness instead, because
	// the first server of a cluster is not ready before the other machines have their bundles.
	startupWatch = 2 * time.Second
)

func (Systemd) CheckAddress(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, err := dns.System.Lookup(ctx, host)
	if err != nil {
		return fmt.Errorf("this machine can't resolve that name (%v)", err)
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	for _, address := range addresses {
		ip := net.ParseIP(address)
		for _, a := range own {
			network, ok := a.(*net.IPNet)
			isOwn := ok && network.IP.Equal(ip)
			// Debian's /etc/hosts maps the machine's own name to 127.0.1.1.
			if isOwn || ip.IsLoopback() {
				return nil
			}
		}
	}
	return fmt.Errorf("this machine does not have the address %s", strings.Join(addresses, " or "))
}

func (Systemd) LookupUser(name string) (Account, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return Account{}, fmt.Errorf("%w: install the deb or rpm package first", err)
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	account := Account{UID: uid, GID: gid, Home: u.HomeDir}
	groups, _ := u.GroupIds() // an unknown group matters only if a file needs it, which the startup check then reports
	for _, group := range groups {
		if id, err := strconv.ParseUint(group, 10, 32); err == nil {
			account.Groups = append(account.Groups, uint32(id))
		}
	}
	return account, errors.Join(uidErr, gidErr)
}

func (Systemd) Unit(ctx context.Context, s service) (Unit, error) {
	properties, err := systemctl(ctx, "show", s.unitName())
	if err != nil {
		return Unit{}, err
	}
	u, err := parseUnit(s, properties)
	if err != nil {
		return Unit{}, err
	}
	shared, err := systemctl(ctx, "show-environment")
	// All units inherit the manager's variables. systemctl prints some values as $'...', which parseEnvironment reads without
	// the $.
	u.Environment = append(parseEnvironment(strings.ReplaceAll(shared, "=$'", "='")), u.Environment...)
	return u, err
}

func (Systemd) Process(ctx context.Context, unit string) (Process, error) {
	text, err := systemctl(ctx, "show", "--value", "--property", "MainPID", unit)
	if err != nil {
		return Process{}, err
	}
	pid, err := strconv.Atoi(text)
	if err != nil || pid == 0 {
		return Process{}, err
	}
	return inspectProcess(pid)
}

func (Systemd) Check(ctx context.Context, p preview, s *server) (cli.StartupReport, error) {
	return p.check(ctx, s.service, s.Unit, s.account)
}

func (d Systemd) Start(ctx context.Context, unit string) error {
	if _, err := systemctl(ctx, "enable", "--now", unit); err != nil {
		return err
	}
	return d.watchStartup(ctx, unit)
}

func (d Systemd) Restart(ctx context.Context, unit string) error {
	if _, err := systemctl(ctx, "restart", unit); err != nil {
		return err
	}
	return d.watchStartup(ctx, unit)
}

func (Systemd) Reload(ctx context.Context) error {
	_, err := systemctl(ctx, "daemon-reload")
	return err
}

func (d Systemd) watchStartup(ctx context.Context, unit string) error {
	first, err := d.Process(ctx, unit)
	if err != nil {
		return err
	}
	time.Sleep(startupWatch)
	second, err := d.Process(ctx, unit)
	if err == nil && (second.PID == 0 || second.PID != first.PID) {
		return errExited(unit)
	}
	return err
}

func errExited(unit string) error {
	return fmt.Errorf("%s has exited: 'journalctl --unit %[1]s' shows why", unit)
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "systemctl", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil { // not wrapped, because an interrupted installation is a failure
		return "", fmt.Errorf("'systemctl %s' failed (%v) %s", strings.Join(args, " "), err, strings.Join(strings.Fields(stderr.String()), " "))
	}
	return strings.TrimSpace(string(out)), nil
}
