package policy

import (
	"strings"

	"shardstream/stream"
)

// Match reports whether s matches a pattern. * matches any number of bytes, and ? matches one byte.
func Match(pattern, s string) bool {
	// star is the position of the last *, which matches s up to from. If the rest of the
	// pattern does not match the rest of s, let the * match one more character.
	star, from := -1, 0
	p, i := 0, 0
	for i < len(s) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, from = p, i
			p++
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == s[i]):
			p++
			i++
		case star >= 0:
			from++
			p, i = star+1, from
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}

// MatchAction is like Match, but ignores case, as AWS does for actions.
func MatchAction(pattern, action string) bool {
	return Match(strings.ToLower(pattern), strings.ToLower(action))
}

// IsPolicyChange reports whether an action replaces or deletes a policy. Whoever may do that can give
// anyone every right to the resource.
func IsPolicyChange(action string) bool {
	return action == "kinesis:PutResourcePolicy" || action == "kinesis:DeleteResourcePolicy"
}

// Grants is like MatchAction, for a pattern that allows. Only the full name and the patterns for all actions grant a change of a
// policy. Someone who allows kinesis:Put* means PutRecord and PutRecords, not PutResourcePolicy.
func Grants(pattern, action string) bool {
	if IsPolicyChange(action) {
		return pattern == "*" || pattern == "*:*" || strings.EqualFold(pattern, "kinesis:*") || strings.EqualFold(pattern, action)
	}
	return MatchAction(pattern, action)
}

// MatchARN is like Match, but ignores the partition and the region. The region in an ARN comes from
// the caller's signature, and all regions are the same cluster. So a caller must not avoid a Deny
// by signing for another region.
//
// In a pattern with fewer than six parts, a * stands for several parts. MatchARN can find the
// region in such a pattern only if all wildcards come after the region's colon.
func MatchARN(pattern, arn string) bool {
	pattern, arn = stream.PlainARN(pattern), stream.PlainARN(arn)
	if Match(pattern, arn) {
		return true
	}
	p := strings.SplitN(pattern, ":", 6)
	a := strings.SplitN(arn, ":", len(p))
	hasStarAfterRegion := len(p) == 5 && strings.Index(pattern, "*") > strings.LastIndex(pattern, ":")
	hasRegion := len(p) == 6 || hasStarAfterRegion
	if !hasRegion || len(a) != len(p) {
		return false
	}
	const partition, region = 1, 3
	for i := range p {
		if i != partition && i != region && !Match(p[i], a[i]) {
			return false
		}
	}
	return true
}
