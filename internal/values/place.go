package values

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Address reads HOST:PORT, and drops a scheme and a final slash. A port alone, such as 4567, becomes 127.0.0.1:4567, so that a
// listener is not opened to other machines by accident. For that, the user must name a host, or write :4567 for all interfaces.
// usualPort is not a default: it appears only in the examples of the error messages.
func Address(s, usualPort string) (hostPort string, err error) {
	s = strings.TrimSpace(s)
	if _, rest, ok := strings.Cut(s, "://"); ok {
		s = rest
	}
	s = strings.TrimSuffix(s, "/")
	if isDigits(s) {
		s = "127.0.0.1:" + s
	}
	_, port, err := net.SplitHostPort(s)
	if err != nil || strings.ContainsAny(s, "/@ ") {
		if ip, err := netip.ParseAddr(s); err == nil && ip.Is6() {
			return "", errors.New("want HOST:PORT, with an IPv6 address in brackets, such as [::1]:" + usualPort)
		}
		return "", errors.New("want HOST:PORT, such as 127.0.0.1:" + usualPort)
	}
	if isDigits(port) {
		_, err = strconv.ParseUint(port, 10, 16)
	} else {
		_, err = net.LookupPort("tcp", port) // the name of a service
	}
	if err != nil {
		return "", errors.New("want HOST:PORT, with a port from 0 to 65535")
	}
	return s, nil
}

func isDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// URL reads an HTTP or HTTPS address. Without a scheme, it is HTTPS if the port is 443 or 8443, or if
// another machine is named without a port. Plain HTTP to another machine needs its scheme, so that nothing
// crosses the network unencrypted by default. A port alone is a port of 127.0.0.1.
// The word aws, which stands for AWS's own endpoint, is returned in lower case.
func URL(s string) (string, error) {
	s = strings.TrimSpace(s)
	if strings.EqualFold(s, "aws") {
		return "aws", nil
	}
	scheme, rest, hasScheme := strings.Cut(s, "://")
	if !hasScheme {
		scheme, rest = "http", s
		// Unlike in Address, :PORT means 127.0.0.1 too, because a URL names one server and not the interfaces of a listener.
		if port := strings.TrimPrefix(s, ":"); isDigits(port) {
			rest = "127.0.0.1:" + port
		}
	}
	u, err := url.Parse(scheme + "://" + rest)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
	if !isHTTP || (!hasScheme && !looksLikeServer(u)) {
		return "", errors.New("want http://HOST:PORT or https://HOST:PORT")
	}
	port := u.Port()
	if _, err := strconv.ParseUint(port, 10, 16); port != "" && err != nil {
		return "", errors.New("want a port from 0 to 65535")
	}
	switch {
	case hasScheme:
	case port == "443", port == "8443", port == "" && !IsLoopback(u.Hostname()):
		u.Scheme = "https"
	case !IsLoopback(u.Hostname()):
		return "", errors.New("want https:// before the address of another machine, or http:// for no encryption")
	}
	return u.Scheme + "://" + rest, nil
}

// looksLikeServer reports whether a URL without a scheme names a server, and is no typo or relative path.
func looksLikeServer(u *url.URL) bool {
	return u.Port() != "" || IsLoopback(u.Hostname()) || strings.Contains(strings.Trim(u.Host, "."), ".")
}

// IsLoopback reports whether a host is localhost or a loopback address. It resolves no name.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || (err == nil && ip.IsLoopback())
}

// Path replaces a leading ~ by the home directory. A shell does not do that in files or after =.
func Path(s string) (string, error) {
	if s != "~" && !strings.HasPrefix(s, "~/") && !strings.HasPrefix(s, "~"+string(filepath.Separator)) {
		return s, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("~ stands for the home directory, but %w: write the whole path", err)
	}
	return home + s[1:], nil
}
