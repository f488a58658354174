package values

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"
	_ "time/tzdata"
	"unicode/utf16"

	"shardstream/stream"
)

// check compares what read returns with the table. A wanted text that starts with ! is a part of the error.
func check[T any](t *testing.T, read func(string) (T, error), table map[string]string) {
	t.Helper()
	for in, want := range table {
		got, err := read(in)
		if part, fails := strings.CutPrefix(want, "!"); fails {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%q: got %v, %v; want an error with %q", in, got, err, part)
			}
		} else if err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q: got %v, %v; want %s", in, got, err, want)
		}
	}
}

func TestDuration(t *testing.T) {
	check(t, Duration, map[string]string{
		"0": "0s", "0.0": "0s", "90m": "1h30m0s", "1.5h": "1h30m0s", "-5s": "-5s", "1H": "1h0m0s", "7d": "168h0m0s", "1.5D": "36h0m0s",
		"2w": "336h0m0s", "1d12h": "36h0m0s", "1H30M": "1h30m0s", "5M30S": "5m30s", "500MS": "500ms", "-1d": "-24h0m0s",
		" 2 hours 5 min ": "2h5m0s", "0.1d": "2h24m0s", "1y": "8760h0m0s", "100 years": "876000h0m0s",
		"30": "!30s, 30m", "1M": "!minutes or months", "": "!such as", "d": "!such as", "1q": "!such as", "1h30": "!such as",
		"1,5h": "!such as", "99999999w": "!292 years", "15000w15000w": "!292 years",
	})
}

func TestSize(t *testing.T) {
	check(t, Size, map[string]string{
		"0": "0", "64": "64", "010": "10", "64B": "64", "1KiB": "1024", "64MiB": "67108864", "64 mib": "67108864", "1kb": "1000",
		"500GB": "500000000000", "500Gi": "536870912000", "1.5GiB": "1610612736", "2T": "2000000000000", "0.1KiB": "102",
		"1e6": "1000000", "1.5e+06": "1500000", "0x10": "16", "1_000": "1000", "9223372036854775807": "9223372036854775807",
		"1.5": "!1.5MiB", "-1": "!such as", "": "!such as", "MiB": "!such as", "1,5GB": "!such as", "1ib": "!such as", "9000PiB": "!less than",
	})
	for n, want := range map[int64]string{0: "0", 500000: "500000", 64 << 20: "64MiB", 1536 << 20: "1536MiB", 2 << 30: "2GiB"} {
		if got := FormatSize(n); got != want {
			t.Errorf("%d: got %s, want %s", n, got, want)
		}
	}
}

func TestWhole(t *testing.T) {
	check(t, Whole, map[string]string{
		"7": "7", "-7": "-7", "010": "10", "08": "8", "0x10": "16", "0o17": "15", "1_000": "1000", "1e3": "1000", "4.0": "4",
		"1.5": "!whole", "4/2": "!whole", "1,000": "!whole", "": "!whole", "1e999999999": "!whole",
	})
}

func TestInstantIsNeverRelative(t *testing.T) {
	check(t, func(s string) (time.Time, error) { return Instant(s, time.UTC) }, map[string]string{
		"2027-01-31": "2027-01-31 00:00:00 +0000 UTC", "30d": "!want a time", "now": "!want a time",
	})
}

func TestTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 12, 26, 10, 0, 0, 0, berlin)
	check(t, func(s string) (string, error) {
		at, err := Time(s, now)
		return at.UTC().Format("2006-01-02 15:04:05.999"), err
	}, map[string]string{
		"2026-12-26T08:00:00Z": "2026-12-26 08:00:00", "2026-12-26t08:00z": "2026-12-26 08:00:00",
		"2026-12-26": "2026-12-25 23:00:00", "2026/7/1": "2026-06-30 22:00:00", "2026-12-26Z": "2026-12-26 00:00:00",
		"2026-12-26 08:00:00": "2026-12-26 07:00:00", "2026-12-26 8:00": "2026-12-26 07:00:00",
		"2026-12-26T08:00:00.25": "2026-12-26 07:00:00.25", "2026-12-26 08:00:00,25 UTC": "2026-12-26 08:00:00.25",
		"2026-12-26T08:00:00+0100": "2026-12-26 07:00:00", "2026-12-26 08:00-05": "2026-12-26 13:00:00",
		"2026-12-26 08:00:00 +0530 IST": "2026-12-26 02:30:00", "2026-10-25 04:00": "2026-10-25 03:00:00",
		"0": "1970-01-01 00:00:00", "1": "!write 1s for an age, or @1", "1769860800": "2026-01-31 12:00:00", "1.7698608e9": "2026-01-31 12:00:00",
		"1769860800.123": "2026-01-31 12:00:00.123", "1769860800123": "2026-01-31 12:00:00.123", "2026122608": "2034-03-16 11:50:08",
		"1_769_860_800": "2026-01-31 12:00:00", "@2027": "1970-01-01 00:33:47", "NOW": "2026-12-26 09:00:00", "today": "2026-12-25 23:00:00", "yesterday": "2026-12-24 23:00:00",
		"14:30": "2026-12-26 13:30:00", "9:05:07": "2026-12-26 08:05:07", "25:00": "!no such day",
		"10m": "2026-12-26 08:50:00", "-10m": "2026-12-26 08:50:00", "10m ago": "2026-12-26 08:50:00", "2 Days Ago": "2026-12-24 09:00:00",

		"20261226": "!write 2026-12-26 for the date, or @20261226 for", "2027": "!write 2027-01-01 for the date, or @2027 for",
		"202612260800": "!2026-12-26T08:00:00", "01/02/2026": "!want a time", "3M": "!minutes or months",
		"2026-10-25 02:30": "!2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00", "2026-03-29 02:30": "!skip",
		"2026-02-30": "!no such day", "2026-12-26 25:00": "!no such day", "2026-12-26 08:00 CET": "!want a time",
		"1769860800123456": "!smaller units", strings.Repeat("49", 28): "!want a time",
		"": "!want a time", "+10m": "!want a time", "--10m": "!want a time", "-5": "!want a time", "inf": "!want a time", "nan": "!want a time",
	})
}

func TestPosition(t *testing.T) {
	check(t, func(s string) (string, error) {
		p, err := Position(s, time.Unix(1000, 0))
		return fmt.Sprint(p.Oldest, p.Latest, max(p.At.Unix(), -1)), err
	}, map[string]string{
		"trim-horizon": "true false -1", "TRIM_HORIZON": "true false -1", "earliest": "true false -1", "LATEST": "false true -1",
		"10m": "false false 400", "0": "false false 0", "soon": "!trim-horizon, latest, or a time", "2027": "!@2027",
	})
}

func TestSequencePosition(t *testing.T) {
	n := stream.RecordSequence(3, 1000, 7, 1001).String()
	check(t, func(s string) (string, error) {
		p, err := Position(s, time.Unix(1000, 0))
		return fmt.Sprint(p.Sequence == n, p.Number().Shard, p.After), err
	}, map[string]string{
		n: "true 3 false", " " + n + "\r\n": "true 3 false", "after:" + n: "true 3 true", "AFTER: " + n: "true 3 true",
		n[:55]: "!56 digits", n + "0": "!56 digits", "after:": "!56 digits", "after:10m": "!56 digits", "after:7": "!56 digits",
	})
}

func TestAddress(t *testing.T) {
	check(t, func(s string) (string, error) { return Address(s, "4567") }, map[string]string{
		"a:1": "a:1", ":4567": ":4567", "4567": "127.0.0.1:4567", "0": "127.0.0.1:0", "http://a:7070/": "a:7070", "[::1]:1": "[::1]:1",
		"a": "!HOST:PORT", "::1": "!brackets", "a:65536": "!65535", "a:no-service": "!65535", "http://a:1/b": "!HOST:PORT", "": "!HOST:PORT",
	})
}

func TestURL(t *testing.T) {
	check(t, URL, map[string]string{
		"http://a:1/b/": "http://a:1/b/", "HTTPS://a": "https://a", "localhost:4567": "http://localhost:4567", "localhost": "http://localhost",
		"4567": "http://127.0.0.1:4567", ":4567": "http://127.0.0.1:4567", "s3.example.com": "https://s3.example.com", "a:443": "https://a:443",
		"[::1]:1/b": "http://[::1]:1/b", "AWS": "aws",
		"gateway:4567": "!https://", "s3.example.com:9000/a": "!https://", "10.0.0.1:80": "!https://",
		"word": "!http://", "./a": "!http://", "ftp://a": "!http://HOST:PORT", "": "!http://", "a:b": "!http://", "http:/a": "!http://", "a:99999": "!65535", "/tmp/a": "!http://",
	})
}

func TestPath(t *testing.T) {
	t.Setenv("HOME", "/home/ann")
	check(t, Path, map[string]string{"~": "/home/ann", "~/a/": "/home/ann/a/", "~a": "~a", "./~": "./~", "": ""})
	t.Setenv("HOME", "")
	check(t, Path, map[string]string{"~/a": "!whole path"})
}

func wide(s string, low int) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(s)) {
		var pair [2]byte
		pair[low], pair[1-low] = byte(u), byte(u>>8)
		b = append(b, pair[:]...)
	}
	return string(b)
}

func TestText(t *testing.T) {
	const clean = "name,é\r\n😀\ufeff\n"
	table := map[string]string{
		clean: clean, "\ufeff" + clean: clean, wide("\ufeff"+clean, 0): clean, wide("\ufeff"+clean, 1): clean,
		"\ufeff": "", "\xff\xfea": "\ufffd",
	}
	for _, same := range []string{"", "a", "\xef\xbb", "\xff", "a\x00", wide(clean, 0), wide(clean, 1), "caf\xe9"} {
		table[same] = same
	}
	check(t, func(s string) (string, error) { return string(TextOf([]byte(s))), nil }, table)
	for _, split := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.DataErrReader} {
		check(t, func(s string) (string, error) {
			b, err := io.ReadAll(Text(split(strings.NewReader(s))))
			return string(b), err
		}, table)
	}
}
