package input

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"shardstream/internal/jsonmatch"
	"shardstream/internal/jsonscan"
)

// Keys selects the partition key of each record. At most one source is set. Without one, the key is a hash of the record.
type Keys struct {
	Fixed  string
	Random bool

	// A record that lacks one of these keys is refused.
	JSON   *JSONKey
	Column string

	// A record that lacks one of these keys is counted, and gets the hash.
	Field     int    // counted from 1; a column in CSV
	Separator string // between the fields of a line; any white space if empty
	Regexp    *regexp.Regexp

	Optional bool // without a source, records get no key
}

// A JSONKey is the path of a key, with its text for messages.
type JSONKey struct {
	Path jsonmatch.Path
	Text string
}

// Counts counts the records that were accepted, but may not be what the user meant.
type Counts struct {
	WithoutKey       atomic.Int64
	WithoutSeparator atomic.Int64 // the whole line is the key
	Quoted           atomic.Int64 // the key is in or after a field with quotes
	Empty            atomic.Int64

	LeftOut atomic.Int64 // lines that are no records: titles, totals, notes and repeated headers
}

// maxPartitionKey is Kinesis's limit, in characters.
const maxPartitionKey = 256

// key returns the partition key of a record. If Kinesis would refuse the key, it returns a hash of the key, so that
// records with equal keys stay together.
func (f *file) key(at LineRange, data, cell []byte) (string, error) {
	var key []byte
	switch k := &f.Keys; {
	case k.Fixed != "":
		if f.accepted == 0 {
			f.questionFixedKey(at, data)
		}
		return k.Fixed, nil
	case k.Random:
		return strconv.FormatUint(rand.Uint64(), 16), nil
	case k.JSON != nil:
		var err error
		if key, err = k.JSON.find(data); err != nil {
			return "", err
		}
	case k.Column != "":
		if key = bytes.TrimSpace(cell); len(key) == 0 {
			return "", fmt.Errorf("no key: the column %q is empty", k.Column)
		}
	case k.Field > 0:
		if key = cell; f.Format != CSV {
			key = f.field(at, data)
		}
		if len(key) == 0 {
			f.warn(at, "no key: field %d is missing or empty, so the key is a hash of the line", k.Field)
		}
	case k.Regexp != nil:
		if m := k.Regexp.FindSubmatch(data); m != nil {
			key = m[min(1, len(m)-1)]
		}
		if len(key) == 0 {
			f.warn(at, "no key: --key-regexp finds nothing, so the key is a hash of the line; for JSON, use --key-json")
		}
	case k.Optional:
		return "", nil
	default:
		return hashName(data), nil
	}
	switch {
	case len(key) == 0:
		f.Counts.WithoutKey.Add(1)
		return hashName(data), nil
	case !utf8.Valid(key) || utf8.RuneCount(key) > maxPartitionKey:
		return hashName(key), nil
	}
	return string(key), nil
}

// questionFixedKey warns if the key for all records is the name of a field in this record.
func (f *file) questionFixedKey(at LineRange, data []byte) {
	key, name, flag := f.Keys.Fixed, "", "--key-column"
	if doc := jsonscan.Trim(data); jsonscan.IsObject(doc) && jsonscan.Valid(doc) {
		for member := range jsonscan.Members(doc) {
			if member := string(jsonscan.Text(member)); strings.EqualFold(member, key) {
				name = member
			}
		}
		if path, err := jsonmatch.ParsePath(key); err == nil {
			if _, ok := path.Find(doc); ok {
				name = key
			}
		}
		if f.format != CSV {
			flag = "--key-json"
		}
	} else if f.Format == "" { // perhaps the header of CSV
		for _, separator := range []byte(separators) {
			if g := parseGrid(data, separator, 1); len(g) > 0 && len(g[0].filled) > 1 && g[0].hasName(key) && !g[0].hasValue() {
				name = key
			}
		}
	}
	if name != "" {
		f.warn(at, "all records get the same key %q, and go to one shard; to use the field of that name, give %s %q", key, flag, name)
	}
}

func (k *JSONKey) find(doc []byte) ([]byte, error) {
	raw, ok := k.Path.Find(doc)
	switch {
	case !ok && jsonscan.Member(jsonscan.Trim(doc), k.Text) != nil:
		return nil, fmt.Errorf(`no key: %s is missing as a nested field; for the field with exactly this name, write $["%[1]s"]`, k.Text)
	case !ok:
		return nil, fmt.Errorf("no key: %s is missing", k.Text)
	case string(raw) == "null" || string(raw) == `""`:
		return nil, fmt.Errorf("no key: %s is %s", k.Text, raw)
	case raw[0] == '{' || raw[0] == '[':
		return nil, fmt.Errorf("no key: %s is an object or an array; name a value inside it", k.Text)
	}
	return jsonscan.Text(raw), nil
}

// hashName returns a hash of b as 16 hexadecimal digits.
func hashName(b []byte) string {
	sum := md5.Sum(b)
	return hex.EncodeToString(sum[:8])
}

// field returns the key's field of the line, or nil if the line has too few fields.
func (f *file) field(at LineRange, line []byte) []byte {
	separator := []byte(f.Keys.Separator)
	if f.Keys.Separator == `\t` && (bytes.IndexByte(line, '\t') >= 0 || !bytes.Contains(line, separator)) {
		separator = []byte("\t")
	}
	fields := bytes.FieldsSeq(line)
	if len(separator) > 0 {
		fields = bytes.SplitSeq(line, separator)
	}
	n, quoted := 0, false
	for field := range fields {
		quoted = quoted || bytes.HasPrefix(field, []byte(`"`))
		if n++; n < f.Keys.Field {
			continue
		}
		switch {
		case len(separator) == 0 || len(field) == 0:
		case len(field) == len(line):
			f.Counts.WithoutSeparator.Add(1)
			f.warn(at, "the line has no separator %q, so the whole line is the key; --format csv detects the separator", separator)
		case quoted:
			f.Counts.Quoted.Add(1)
			f.warn(at, "the line has quoted fields, but the key %.60q ignores quoting; for CSV, use --format csv", field)
		}
		return field
	}
	return nil
}
