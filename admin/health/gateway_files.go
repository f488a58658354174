package health

import (
	"slices"
	"strings"

	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

// gatewayFiles reports configuration files that have failed to load, or that differ between gateways. A difference has no
// grace period, because an operator checks the status right after revoking an access key.
func (x *examiner) gatewayFiles() {
	const disablesEntries = "changed entries may be disabled, and the gateway may be unable to restart; " +
		"a missing, unreadable or empty file revokes nothing"
	for _, file := range []struct{ flag, name, plural, ifFaulty, ifDifferent string }{
		{"credentials", "credentials", "credentials", disablesEntries, "a revoked access key may still work"},
		{"delivery-roles", "delivery roles", "delivery roles", disablesEntries, "channels, mappings and mirrors may use outdated roles"},
		{
			"kms-keyring", "keyring", "keyrings",
			"the gateway keeps its previous encryption keys, or has none if the file is missing, and can't restart",
			"a disabled encryption key may still work, and a new one may be missing",
		},
	} {
		if names := x.v.gatewaysWithFaulty(file.flag); len(names) > 0 {
			x.find(Warning, "correct the error that the gateway's log names; until then, "+file.ifFaulty,
				"the changed %s file has failed to load, fully or in part, at gateway %s", file.name, gatewayList(names))
		}
		if groups := x.v.groupGatewaysBy(file.flag); len(groups) > 1 {
			x.noteTopic("gateway", "give all gateways the same file for --"+file.flag+"; until then, "+file.ifDifferent,
				"the gateways use different %s: %s", file.plural, strings.Join(groups, "; "))
		}
	}
}

// GatewaysLack reports whether the gateways are known to run without the file of a flag, such as "credentials".
func (v *View) GatewaysLack(flag string) bool {
	reports := v.gatewayReports()
	for _, r := range reports {
		if f := fileOf(r, flag); f != nil && !f.Absent {
			return false
		}
	}
	return len(reports) > 0
}

func (v *View) gatewaysWithFaulty(flag string) (names []string) {
	for _, r := range v.gatewayReports() {
		if fileOf(r, flag).GetFaulty() {
			names = append(names, r.Name)
		}
	}
	return names
}

// groupGatewaysBy describes each version of a flag's file by the gateways that use it. Each broker computes the files' digests
// with a random key of its own, so only the digests from one broker are comparable. The result comes from the broker that sees
// the most versions.
func (v *View) groupGatewaysBy(flag string) (groups []string) {
	type version struct {
		digest string
		absent bool
	}
	var most map[version][]string
	for _, n := range sorted(v.Nodes) {
		versions := make(map[version][]string)
		for _, r := range n.Status.GetGateways() {
			if f := fileOf(r, flag); len(f.GetDigest()) > 0 {
				key := version{string(f.Digest), f.Absent}
				versions[key] = append(versions[key], r.Name)
			}
		}
		if len(versions) > len(most) {
			most = versions
		}
	}
	for key, names := range most {
		if key.absent {
			groups = append(groups, "no file at "+gatewayList(names))
		} else {
			groups = append(groups, "one version at "+gatewayList(names))
		}
	}
	slices.Sort(groups)
	return groups
}

// fileOf returns nil if a gateway does not report on the file.
func fileOf(r *pb.GatewayReport, flag string) *pb.GatewayFile {
	for _, f := range r.Files {
		if f.Flag == flag {
			return f
		}
	}
	return nil
}

func gatewayList(names []string) string {
	slices.Sort(names)
	return text.Printable([]byte(strings.Join(slices.Compact(names), ", ")))
}
