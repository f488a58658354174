package cli

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/internal/values"
)

// convert returns a value in the form that kong reads. The flag's Go type, enum and placeholder decide how.
func convert(v *kong.Value, word string) (plain, warning string, err error) {
	t := v.Target.Type()
	if t.Kind() == reflect.Pointer || v.IsSlice() {
		t = t.Elem()
	}
	switch zero, placeholder := reflect.Zero(t), v.Tag.PlaceHolder; {
	case v.Enum != "":
		plain, err = values.Choice(word, v.EnumSlice())
	case t == reflect.TypeFor[time.Duration]():
		d, err := values.Duration(word)
		return d.String(), "", err
	case t.Kind() == reflect.Bool:
		on, err := values.Bool(word)
		return strconv.FormatBool(on), "", err
	case (zero.CanInt() || zero.CanUint()) && placeholder == "BYTES" && !strings.HasPrefix(word, "-"):
		return convertSize(v, t, word)
	case zero.CanInt() || zero.CanUint():
		plain, err = convertWhole(t, word)
	case zero.CanFloat():
		plain, err = convertFloat(word)
	case word == "": // turns many things off
	case placeholder == "HOST:PORT":
		_, port, _ := net.SplitHostPort(v.Default)
		plain, err = values.Address(word, cmp.Or(port, "4567"))
	case placeholder == "URL" && strings.HasPrefix(word, "file:///") && strings.Contains(v.Help, "file:///"):
		plain = word
	case placeholder == "URL":
		plain, err = values.URL(word)
	case placeholder == "ORIGIN":
		plain = strings.ToLower(strings.TrimSuffix(strings.TrimSpace(word), "/"))
		if url, err := values.URL(plain); err == nil {
			plain = url
		}
	case placeholder == "DIR" || placeholder == "LOCATION" || strings.HasPrefix(placeholder, "FILE"):
		return convertPath(v, word)
	default:
		plain = word
	}
	return plain, "", err
}

func convertWhole(t reflect.Type, word string) (string, error) {
	n, err := values.Whole(word)
	switch zero := reflect.Zero(t); {
	case err != nil:
		return "", err
	case zero.CanUint() && n.Sign() < 0:
		return "", errors.New("want 0 or more")
	case zero.CanUint() && n.BitLen() > t.Bits(), zero.CanInt() && (!n.IsInt64() || zero.OverflowInt(n.Int64())):
		return "", errors.New("the number is too large")
	}
	return n.String(), nil
}

func convertFloat(word string) (string, error) {
	if n, err := values.Whole(word); err == nil {
		word = n.String()
	}
	word = strings.ReplaceAll(strings.TrimSpace(word), "_", "")
	if n, err := strconv.ParseFloat(word, 64); err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return "", errors.New("want a number such as 100 or 0.5")
	}
	return word, nil
}

// convertSize converts a size to a number of bytes. It warns of a number without a unit that probably means MiB: one that is
// below both 1/1024 of the flag's default and 64 KiB.
func convertSize(v *kong.Value, t reflect.Type, word string) (plain, warning string, err error) {
	if strings.HasSuffix(v.Name, "rate") {
		word = strings.TrimSuffix(word, "/s")
	}
	n, err := values.Size(word)
	if err != nil {
		return "", "", err
	}
	plain, err = convertWhole(t, strconv.FormatInt(n, 10))
	if usual, _ := strconv.ParseInt(v.Default, 10, 64); word == plain && n > 0 && n < min(usual>>10, 64<<10) {
		warning = fmt.Sprintf("this is a number of bytes, and the default is %s: write %dMiB if you meant that, or %[2]dB",
			values.FormatSize(usual), n)
	}
	return plain, warning, err
}

// convertPath expands a leading ~ to the home directory, unless the path exists as written. Older releases took ~ literally and
// created a directory of that name, which may hold a node's data.
func convertPath(v *kong.Value, word string) (plain, warning string, err error) {
	plain, err = values.Path(word)
	if plain != word && v.Tag.Type != "existingfile" {
		if _, absent := os.Lstat(word); absent == nil {
			return word, fmt.Sprintf("using ./%s, because it exists; to use the home directory, move it there", word), nil
		}
	}
	return plain, "", err
}
