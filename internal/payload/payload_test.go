package payload

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/md5"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"shardstream/stream"
)

func field(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

func record(key byte, data string) string {
	return field(fieldRecords, string([]byte{fieldKeyIndex << 3, key})+field(fieldData, data))
}

func aggregate(fields ...string) string {
	message := strings.Join(fields, "")
	sum := md5.Sum([]byte(message))
	return AggregateMagic + message + string(sum[:])
}

func TestParts(t *testing.T) {
	a, b := field(fieldKeyTable, "a"), field(fieldKeyTable, "b")
	good := aggregate(a, b, field(2, "12345"), record(1, "x"), record(0, ""), record(1, "z"))
	for name, c := range map[string]struct{ data, want string }{
		"three parts":        {good, "0b=x 1a= 2b=z"},
		"keys after records": {aggregate(record(1, "x"), a, b), "0b=x"},
		"empty":              {},
		"plain":              {data: "a record that is longer than an MD5"},
		"only the magic":     {data: AggregateMagic},
		"wrong MD5":          {data: good[:len(good)-1] + "?"},
		"no parts":           {data: aggregate(a)},
		"unknown key":        {data: aggregate(a, record(0, "x"), record(1, "y"))},
		"long key":           {data: aggregate(field(fieldKeyTable, strings.Repeat("k", maxKeyBytes+1)), record(0, "x"))},
		"cut message":        {data: aggregate(a, record(0, "x"), record(0, "y")[:4])},
		"cut part":           {data: aggregate(a, record(0, "x"), field(fieldRecords, "\x1a\x05y"))},
	} {
		content := Open(stream.Record{PartitionKey: []byte("outer"), Data: []byte(c.data)})
		var got []string
		for i, p := range content.Parts {
			got = append(got, fmt.Sprintf("%d%s=%s", i, p.PartitionKey, p.Data))
		}
		if ok := content.IsAggregate(); strings.Join(got, " ") != cmp.Or(c.want, "0outer="+c.data) || ok != (c.want != "") {
			t.Errorf("%s: %q, %t; want %q", name, got, ok, c.want)
		}
		for range content.Parts {
			break // the runtime panics if the iterator continues
		}
	}
}

func zipped(s string) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(s))
	_ = w.Close()
	return b.Bytes()
}

func TestGunzip(t *testing.T) {
	long := strings.Repeat("0123456789", 10_000)
	damaged := zipped(long)
	damaged[len(damaged)-6]++
	for name, c := range map[string]struct {
		data []byte
		want string
		ok   bool
	}{
		"short":                   {zipped("hello"), "hello", true},
		"empty":                   {zipped(""), "", true},
		"at the limit":            {zipped(long), long, true},
		"two members":             {slices.Concat(zipped(long[1:]), zipped("x")), long[1:] + "x", true},
		"above the limit":         {data: zipped(long + "x")},
		"members above the limit": {data: slices.Concat(zipped(long), zipped("x"))},
		"wrong checksum":          {data: damaged},
		"cut":                     {data: slices.Concat(zipped(long)[:40], []byte{1, 0, 0, 0})},
		"plain":                   {data: []byte(long)},
	} {
		if got, ok := Gunzip(c.data, len(long)); ok && string(got) != c.want || !ok && !bytes.Equal(got, c.data) || ok != c.ok {
			t.Errorf("%s: %d bytes, %t; want %d, %t", name, len(got), ok, len(c.want), c.ok)
		}
	}
}

func TestPlainDataAllocatesNothing(t *testing.T) {
	data := bytes.Repeat([]byte("plain "), 200)
	unpack := func() {
		for _, part := range Open(stream.Record{Data: data}).Parts {
			Gunzip(part.Data, MaxSearched)
		}
	}
	if n := testing.AllocsPerRun(10, unpack); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
