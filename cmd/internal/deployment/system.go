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

	"shardstream/internal/dns"
)

// System is what an Installer needs from a machine, apart from its files.
type System interface {
	// CheckAddress returns an error unless a name or an IP address leads to this machine.
	CheckAddress(ctx context.Context, host string) error
	LookupUser(name string) (uid, gid int, err error)
	// IsRunning reports whether a unit runs or is about to restart. It returns an error if the unit is not installed.
	IsRunning(ctx context.Context, unit string) (bool, error)
	// Start enables and starts a unit.
	Start(ctx context.Context, unit string) error
}

// Systemd is the System of this machine.
type Systemd struct{}

const (
	lookupTimeout    = 30 * time.Second
	systemctlTimeout = 3 * time.Minute // a start waits for network-online.target
	// startupWatch is how long a new server must stay up. It can't become ready before the other machines have their bundles.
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
			// Debian's /etc/hosts maps the machine's own name to 127.0.1.1.
			if network, ok := a.(*net.IPNet); ok && network.IP.Equal(ip) || ip.IsLoopback() {
				return nil
			}
		}
	}
	return fmt.Errorf("this machine does not have the address %s", strings.Join(addresses, " or "))
}

func (Systemd) LookupUser(name string) (uid, gid int, _ error) {
	u, err := user.Lookup(name)
	if err != nil {
		return 0, 0, fmt.Errorf("%w: install the deb or rpm package first", err)
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	return uid, gid, errors.Join(uidErr, gidErr)
}

func (Systemd) IsRunning(ctx context.Context, unit string) (bool, error) {
	state, err := systemctl(ctx, "show", "--property", "LoadState,ActiveState", unit)
	if err != nil {
		return false, fmt.Errorf("this command needs systemd: %w", err)
	}
	if strings.Contains(state, "=not-found") {
		return false, fmt.Errorf("this machine has no unit %s: install the deb or rpm package first", unit)
	}
	return !strings.Contains(state, "=inactive") && !strings.Contains(state, "=failed"), nil
}

func (Systemd) Start(ctx context.Context, unit string) error {
	if _, err := systemctl(ctx, "enable", "--now", unit); err != nil {
		return err
	}
	mainPID := func() (string, error) { return systemctl(ctx, "show", "--value", "--property", "MainPID", unit) }
	first, err := mainPID()
	if err != nil {
		return err
	}
	time.Sleep(startupWatch)
	second, err := mainPID()
	if err == nil && (second == "0" || second != first) {
		return fmt.Errorf("%s has exited: 'journalctl --unit %[1]s' shows why", unit)
	}
	return err
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	if err != nil { // not wrapped, because an interrupted installation is a failure
		return "", fmt.Errorf("'systemctl %s' failed (%v) %s", strings.Join(args, " "), err, text)
	}
	return text, nil
}
