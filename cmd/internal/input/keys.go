package input

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"unicode/utf8"

	"shardstream/internal/jsonmatch"
	"shardstream/internal/jsonscan"
)

// Keys selects the partition key of each record. At most one source is set. Without one, the key is a hash of the record.
type Keys struct {
	Fixed  string
	Random bool

	// A record that lacks one of these keys is refused.
	JSON      *jsonmatch.Path
	Column    string
	Field     int    // counted from 1; a column in CSV
	Separator string // between the fields of a line; any white space if empty
	Regexp    *regexp.Regexp

	Optional   bool // without a source, records get no key
	MayBeField bool // the user may have meant Fixed as the name of a field
}

// maxPartitionKey is Kinesis's limit, in characters.
const maxPartitionKey = 256

// key returns the partition key of a record. cell is the key's cell in CSV.
func (f *file) key(data, cell []byte) (string, error) {
	var key []byte
	var err error
	switch k := &f.Keys; {
	case k.Fixed != "":
		return k.Fixed, nil
	case k.Random:
		return hex.EncodeToString(binary.BigEndian.AppendUint64(nil, rand.Uint64())), nil
	case k.JSON != nil:
		key, err = jsonKey(k.JSON, data)
	case k.Column != "":
		key = bytes.TrimSpace(cell)
		if len(key) == 0 {
			err = fmt.Errorf("no key: the column %q is empty", k.Column)
		}
	case k.Field > 0:
		key = cell
		if f.Format != CSV {
			key, err = k.field(data)
		}
		if err == nil && len(key) == 0 {
			err = fmt.Errorf("no key: field %d is missing or empty; --key-separator sets what separates the fields of a line", k.Field)
		}
	case k.Regexp != nil:
		if m := k.Regexp.FindSubmatch(data); m != nil {
			// The key is the first group, or the whole match if the pattern has no group.
			key = m[min(1, len(m)-1)]
		}
		if len(key) == 0 {
			err = errors.New("no key: --key-regexp finds nothing")
		}
	case k.Optional:
		return "", nil
	default:
		return hashName(data), nil
	}
	return validKey(key), err
}

// checkFixedKey fails if a record has a field that the user may have meant instead of the fixed key.
func (f *file) checkFixedKey(data []byte) error {
	name, doc := f.Keys.Fixed, jsonscan.Trim(data)
	if !jsonscan.IsObject(doc) || !jsonscan.Valid(doc) {
		return nil
	}
	isField := false
	if path, err := jsonmatch.ParsePath(name); err == nil {
		_, isField = path.Find(doc)
	}
	for field := range jsonscan.Members(doc) {
		isField = isField || strings.EqualFold(string(jsonscan.Text(field)), name)
	}
	if !isField {
		return nil
	}
	flag := "--key-json"
	if f.Format == CSV {
		flag = "--key-column"
	}
	return fmt.Errorf("--key %q names a field: %s %[1]q uses the field's value as the partition key, "+
		"and --partition-key %[1]q gives all records the same key", name, flag)
}

// validKey returns key, or its hash if Kinesis would refuse it. So records with equal keys stay together.
func validKey(key []byte) string {
	if !utf8.Valid(key) || utf8.RuneCount(key) > maxPartitionKey {
		return hashName(key)
	}
	return string(key)
}

func jsonKey(path *jsonmatch.Path, doc []byte) ([]byte, error) {
	raw, ok := path.Find(doc)
	switch {
	case !ok && jsonscan.Member(jsonscan.Trim(doc), path.String()) != nil:
		return nil, fmt.Errorf(`no key: %s is missing as a nested field; for the field with exactly this name, write $["%[1]s"]`, path)
	case !ok:
		return nil, fmt.Errorf("no key: %s is missing", path)
	case string(raw) == "null" || string(raw) == `""`:
		return nil, fmt.Errorf("no key: %s is %s", path, raw)
	case raw[0] == '{' || raw[0] == '[':
		return nil, fmt.Errorf("no key: %s is an object or an array; name a value inside it", path)
	}
	return jsonscan.Text(raw), nil
}

// hashName returns a hash of b as 16 hexadecimal digits.
func hashName(b []byte) string {
	sum := md5.Sum(b)
	return hex.EncodeToString(sum[:8])
}

// field returns the key's field of a line, or nil if the line has too few fields. Like cut and awk, it knows no quoting,
// so it fails if quotes would change the result.
func (k *Keys) field(line []byte) ([]byte, error) {
	separator, fields := []byte(k.Separator), bytes.FieldsSeq(line)
	if len(separator) > 0 {
		if !bytes.Contains(line, separator) {
			return nil, fmt.Errorf("no key: the line has no separator %q", separator)
		}
		fields = bytes.SplitSeq(line, separator)
	}
	n := 0
	for field := range fields {
		n++
		// A field with an unmatched quote at its start or end is a piece of a quoted value that the split has cut. The key must
		// not be such a piece. With a separator, the line looks like CSV: then the key must not be quoted at all, and no
		// earlier quoted value may be cut, because that shifts the fields.
		startsQuote := bytes.HasPrefix(bytes.TrimLeft(field, " "), []byte(`"`))
		isPiece := bytes.Count(field, []byte(`"`))%2 == 1 && (startsQuote || bytes.HasSuffix(field, []byte(`"`)))
		switch {
		case n == k.Field && isPiece, len(separator) > 0 && startsQuote && (isPiece || n == k.Field):
			return nil, fmt.Errorf("no key: --key-field can't read the quotes in %.60q; use --format csv or --key-regexp", field)
		case n == k.Field:
			return field, nil
		}
	}
	return nil, nil
}
