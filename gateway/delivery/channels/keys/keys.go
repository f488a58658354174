// Package keys checks key templates, and computes the keys of a channel's objects.
//
// A data object's key is the expanded template, a suffix of the form -HASH-SHARD-OFFSET, and the extension. Package delivery
// defines rounds, ranges, dead letters and redeliveries.
package keys

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// A version selects the rules of a plan (ChannelRound.key_version). The rules of an existing version must never
	// change, because another release may repeat a round. All versions have the same keys.
	FirstVersion = 1
	// SplittingVersion splits records into parts, and writes each JSON value as one line.
	SplittingVersion = 2
	// Version also decompresses gzip, and omits resent KPL aggregates. It needs metadata.FeatureDecoding.
	Version = metadata.DecodingKeyVersion

	DefaultTemplate = "kinesis-channel/!{channel-name}/!{channel-id}/!{yyyy}/!{MM}/!{dd}/!{HH}/" +
		"!{channel-name}-!{channel-id}-!{yyyy}-!{MM}-!{dd}-!{HH}-!{mm}!{extension}"

	// maxExpanded leaves room for the suffix in S3's 1,024 bytes.
	maxExpanded = 986
)

var (
	literals      = regexp.MustCompile(`^[A-Za-z0-9!_'.*()/=-]*$`)
	extensionText = regexp.MustCompile(`^\.[a-z.]*[a-z]$`)
	timeLayouts   = map[string]string{"yyyy": "2006", "yy": "06", "MM": "01", "dd": "02", "HH": "15", "mm": "04"}
	extensions    = map[string]string{"GZIP": ".gz", "ZSTD": ".zst"}
)

// Namer computes the keys of one channel. A key depends only on these fields and on the range (D4).
type Namer struct {
	Cluster string // the cluster's id
	Stream  string // the stream's name
	Channel *pb.Channel
	Version uint32 // the plan's key_version
	// Redelivery is the id of the redelivery that writes the objects, or 0.
	Redelivery uint64
	// Index counts the objects with a range's dead letters from 0.
	Index int
	// Choice selects one of a range's alternative keys. It starts at 0, and a sink takes the next choice if the key already has
	// an object with other records.
	Choice int
}

// DefaultErrorPrefix returns the ErrorOutputPrefix of a channel that was created without one.
func DefaultErrorPrefix(name, id string) string {
	return "kinesis-channel/errors/" + segment(name) + "/" + id + "/"
}

// MarkerPrefix returns the prefix of the empty objects whose names record a channel's last rounds. Query
// engines skip a directory that begins with an underscore.
func MarkerPrefix(id string) string { return "kinesis-channel/_marks/of-" + id + "/" }

// Check returns an error if the channel's template or its prefix for dead letters is invalid. The
// error's text is the API's message.
func Check(stream string, c *pb.Channel) error {
	if objects := c.GetSettings().GetObjects(); objects != nil {
		if _, _, err := (Namer{Stream: stream, Channel: c}).expand(time.Time{}); err != nil {
			return err
		}
	}
	prefix := c.GetSettings().GetDeadLetterPrefix()
	if strings.ContainsFunc(prefix, func(r rune) bool { return r < ' ' || r == 0x7f || r == '\\' }) {
		return errors.New("ErrorOutputPrefix must not contain control characters or backslashes")
	}
	return checkPath("ErrorOutputPrefix", prefix)
}

// Object returns the key of a range's object.
func (n Namer) Object(r *pb.ChannelRange) (string, error) {
	base, extension, err := n.expand(time.UnixMilli(r.GetFirstMs()))
	if err != nil {
		return "", err
	}
	suffix, err := n.suffix(r)
	return base + suffix + extension, err
}

// DeadLetters returns the key of a range's dead letters. It differs from each key of Object, whose
// extension can't contain a hyphen.
func (n Namer) DeadLetters(r *pb.ChannelRange) (string, error) {
	stem, err := n.DeadLetterStem(r)
	if n.Index > 0 {
		stem += fmt.Sprintf(".%d", n.Index)
	}
	return stem + "-errors.jsonl", err
}

// OffsetDigits is the length of the offset at the end of DeadLetterStem.
const OffsetDigits = 20

// DeadLetterStem returns the beginning of the keys of a range's dead letters. It ends with the range's start, so a
// shard's keys are sorted by offset.
func (n Namer) DeadLetterStem(r *pb.ChannelRange) (string, error) {
	if err := Check(n.Stream, n.Channel); err != nil {
		return "", err
	}
	prefix := n.Channel.GetSettings().GetDeadLetterPrefix()
	if n.Redelivery > 0 {
		prefix += fmt.Sprintf("redelivery-%d/", n.Redelivery)
	}
	suffix, err := n.suffix(r)
	return prefix + "failed" + suffix, err
}

// suffix makes a key unique. A shard and an offset are not enough: a recovery gives offsets to new
// records, and a restored cluster or a later generation plans other ranges from the same offsets. So the
// first part is a hash of everything that tells such plans apart.
func (n Namer) suffix(r *pb.ChannelRange) (string, error) {
	if n.Version < FirstVersion || n.Version > Version {
		return "", fmt.Errorf("this release does not know version %d of object keys: upgrade the gateway", n.Version)
	}
	plan := fmt.Appendf(nil, "%s %s %d", n.Channel.GetId(), n.Cluster, r.GetRecoveries())
	if generation := n.Channel.GetGeneration(); generation > 0 {
		plan = fmt.Appendf(plan, " g%d", generation)
	}
	if n.Redelivery > 0 {
		plan = fmt.Appendf(plan, " r%d", n.Redelivery)
	}
	if n.Choice > 0 {
		plan = fmt.Appendf(plan, " %d", n.Choice)
	}
	sum := sha256.Sum256(plan)
	return fmt.Sprintf("-%x-%06d-%0*d", sum[:4], r.GetShard(), OffsetDigits, r.GetStart()), nil
}

// expand fills in the template, and returns the parts before and after the suffix.
func (n Namer) expand(at time.Time) (base, extension string, err error) {
	settings := n.Channel.GetSettings()
	template := settings.GetObjects().GetKeyTemplate()
	if err := checkPath("OutputKeyTemplate", template); err != nil {
		return "", "", err
	}
	var b strings.Builder
	hasExtension := false
	for rest := template; rest != ""; {
		literal, after, found := strings.Cut(rest, "!{")
		variable, after, closed := strings.Cut(after, "}")
		if found && (!closed || strings.Contains(variable, "!{")) {
			return "", "", errors.New("OutputKeyTemplate contains an unclosed variable placeholder")
		}
		if !literals.MatchString(literal) {
			return "", "", errors.New("OutputKeyTemplate may contain only letters, digits, variables and the characters ! - _ ' . * ( ) / =")
		}
		b.WriteString(literal)
		rest = after
		switch text, custom := strings.CutPrefix(variable, "extension:"); {
		case !found:
		case variable == "channel-name":
			b.WriteString(segment(n.Channel.GetName()))
		case variable == "channel-id":
			b.WriteString(n.Channel.GetId())
		case variable == "stream-name":
			b.WriteString(segment(n.Stream))
		case timeLayouts[variable] != "":
			b.WriteString(at.UTC().Format(timeLayouts[variable]))
		case variable != "extension" && (!custom || !extensionText.MatchString(text)):
			return "", "", fmt.Errorf("OutputKeyTemplate contains invalid variable: !{%s}", variable)
		case rest != "":
			return "", "", errors.New("OutputKeyTemplate may contain only one extension variable, at its end")
		case custom:
			extension, hasExtension = text, true
		default:
			extension, hasExtension = extensions[settings.GetCompression()], true
		}
	}
	switch {
	case !hasExtension && extensions[settings.GetCompression()] != "":
		return "", "", errors.New("OutputKeyTemplate must end with !{extension} or !{extension:.text} if CompressionType is not NONE")
	case b.Len()+len(extension) > maxExpanded:
		return "", "", fmt.Errorf("OutputKeyTemplate must not expand to more than %d characters", maxExpanded)
	}
	return b.String(), extension, nil
}

func checkPath(member, path string) error {
	switch {
	case strings.Contains(path, "..") || strings.Contains("/"+path+"/", "/./") || strings.HasPrefix(path, "/"):
		return errors.New(member + " must not contain consecutive periods, period-only path segments, or start with /")
	case strings.Contains(path, "//"):
		return errors.New(member + " must not contain consecutive slashes (//)")
	}
	return nil
}

// segment returns a name that is safe in a path. Names may be "." and "..", and may contain "..".
func segment(name string) string {
	if name == "." || strings.Contains(name, "..") {
		return strings.ReplaceAll(name, ".", "_")
	}
	return name
}
