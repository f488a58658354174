package policy

import "strings"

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

// MatchARN is like Match, but ignores the partition and the region if the pattern has all six parts
// of an ARN. The region in an ARN comes from the caller's signature, and all regions are the same
// cluster. So a caller cannot avoid a Deny with a six-part pattern by signing for another region.
func MatchARN(pattern, arn string) bool {
	if Match(pattern, arn) {
		return true
	}
	p, a := strings.SplitN(pattern, ":", 6), strings.SplitN(arn, ":", 6)
	if len(p) != 6 || len(a) != 6 {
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
