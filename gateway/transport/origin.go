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

// IsOwnHost reports whether the operator has listed a host, or nobody can register it as a domain. host must be in lower case.
func IsOwnHost(host string, listed []string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") ||
		slices.ContainsFunc(listed, func(name string) bool { return strings.EqualFold(name, host) })
}

// isFromForeignPage reports whether a stranger's web page may have sent a request. CORS does not stop such a page if
// it posts a form, or if its domain points at this server (DNS rebinding).
func (s *Server) isFromForeignPage(r *http.Request) bool {
	origin := strings.ToLower(r.Header.Get("Origin"))
	scheme, address, _ := strings.Cut(origin, "://")
	if scheme != "http" && scheme != "https" { // installed programs have other schemes
		return origin == "null" // any page can hide its origin this way
	}
	host := hostname(address)
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsGlobalUnicast() && !ip.IsPrivate() {
		return host != hostname(r.Host)
	}
	return !IsOwnHost(host, s.cfg.OwnHosts)
}

func hostname(address string) string { return (&url.URL{Host: address}).Hostname() }

func foreignPageRefusal(r *http.Request) Reply {
	origin := r.Header.Get("Origin")
	if origin == "null" {
		origin = "*"
	}
	return errorReply(&kinesis.Error{Status: http.StatusForbidden, Code: kinesis.CodeAccessDenied, Message: fmt.Sprintf(
		"Without authentication, web pages of this origin cannot call the API. To allow them, start the gateway with --cors-origin %.300q.",
		origin)}, r.Header.Get("Content-Type"))
}
