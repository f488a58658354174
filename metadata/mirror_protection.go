package metadata

import (
	"maps"
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// A mirror has the encryption and the access restrictions of its source (M14). Gateways keep the state that this needs in
// system tags of the stream, which brokers of all releases store, and which clients can neither see nor change.

// These are the names of the losses with which an operator exempts a mirror from its source's protection.
const (
	LossPlaintext = "plaintext" // the mirror may store encrypted records in plain text
	LossPolicies  = "policies"  // the mirror does not follow resource policies or deregistered consumers
)

// A MirrorTag is the key of a system tag. The tag's value begins with the id of its mirror, because a stream keeps its tags
// after a promotion, and passes them to a mirror that replaces it.
type MirrorTag string

const (
	systemTagPrefix = "aws:shardstream:"

	TagAccepted MirrorTag = systemTagPrefix + "accepted" // the accepted losses, separated by spaces
	TagFollowed MirrorTag = systemTagPrefix + "followed" // which statements and consumers came from the source
	TagWithheld MirrorTag = systemTagPrefix + "withheld" // why the source's restrictions are in doubt
)

// Get returns the tag's value for a mirror, or "".
func (t MirrorTag) Get(s *pb.Stream) string {
	if s.GetMirror() == nil {
		return ""
	}
	id, value, _ := strings.Cut(s.GetTags()[string(t)], " ")
	if id != s.GetMirror().GetId() {
		return ""
	}
	return value
}

// Former returns the tag's value from the time when a stream was a mirror. It returns "" for a mirror.
func (t MirrorTag) Former(s *pb.Stream) string {
	if s.GetMirror() != nil {
		return ""
	}
	_, value, _ := strings.Cut(s.GetTags()[string(t)], " ")
	return value
}

// Set stores a value for a mirror in a map of tags.
func (t MirrorTag) Set(tags map[string]string, mirrorID, value string) {
	tags[string(t)] = mirrorID + " " + value
}

// IsSystemTag reports whether a tag's key is reserved for the cluster's own use.
func IsSystemTag(key string) bool { return strings.HasPrefix(key, systemTagPrefix) }

// ClientTags returns a copy of tags without the system tags.
func ClientTags(tags map[string]string) map[string]string {
	visible := maps.Clone(tags)
	maps.DeleteFunc(visible, func(key, _ string) bool { return IsSystemTag(key) })
	return visible
}

// AcceptedLosses returns the losses that an operator has accepted for a mirror.
func AcceptedLosses(s *pb.Stream) []string { return strings.Fields(TagAccepted.Get(s)) }

// HasAccepted reports whether an operator has accepted a loss for a mirror.
func HasAccepted(s *pb.Stream, name string) bool { return slices.Contains(AcceptedLosses(s), name) }

// WhyWithheld returns why a mirror withholds its records from readers, or "" if it does not.
func WhyWithheld(s *pb.Stream) string {
	why := TagWithheld.Get(s)
	if why == "" || HasAccepted(s, LossPolicies) {
		return ""
	}
	return why
}
