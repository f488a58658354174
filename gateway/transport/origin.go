package transport

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"shardstream/gateway/kinesis"
)

// IsOwnHost reports whether a host can't be an attacker's domain: the operator has listed it, or nobody can register it, because
// it is an IP address, has no dot, or ends with .localhost. host must be in lower case.
func IsOwnHost(host string, listed []string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") ||
		slices.ContainsFunc(listed, func(name string) bool { return strings.EqualFold(name, host) })
}

// isFromForeignPage reports whether a web page that is not the operator's may have sent a request. CORS does not stop such a page
// if it posts a form, or if its domain points at this server (DNS rebinding).
func (s *Server) isFromForeignPage(r *http.Request) bool {
	if isBrowserGet(r) {
		return !IsOwnHost(strings.ToLower(hostname(r.Host)), s.cfg.OwnHosts)
	}
	origin := strings.ToLower(r.Header.Get("Origin"))
	scheme, address, _ := strings.Cut(origin, "://")
	if scheme != "http" && scheme != "https" { // installed programs have other schemes
		return origin == "null" // any page can hide its origin this way
	}
	host := hostname(address)
	// Anybody can serve a page from a public IP address, so only the address under which this server was called is trusted.
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsGlobalUnicast() && !ip.IsPrivate() {
		return host != hostname(r.Host)
	}
	return !IsOwnHost(host, s.cfg.OwnHosts)
}

// isBrowserGet reports whether a browser has sent a GET to a page's own origin, which has no Origin header. Browsers add
// Accept-Language to every request, and AWS's SDKs do not.
func isBrowserGet(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Origin") == "" && r.Header["Accept-Language"] != nil
}

func hostname(address string) string { return (&url.URL{Host: address}).Hostname() }

func foreignPageRefusal(r *http.Request) Reply {
	origin := r.Header.Get("Origin")
	if origin == "null" {
		origin = "*"
	}
	flag := fmt.Sprintf("--cors-origin %.300q", origin)
	if isBrowserGet(r) {
		flag = fmt.Sprintf("--console-host %.253q", hostname(r.Host))
	}
	message := "Without authentication, web pages of this origin cannot call the API. To allow them, start the gateway with " + flag + "."
	return errorReply(&kinesis.Error{Status: http.StatusForbidden, Code: kinesis.CodeAccessDenied, Message: message}, r.Header.Get("Content-Type"))
}
