package payload

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/pack"
)

func TestParts(t *testing.T) {
	a, b := pack.Field(fieldKeyTable, "a"), pack.Field(fieldKeyTable, "b")
	good := pack.Seal(a, b, pack.Field(2, "12345"), pack.Part(1, "x"), pack.Part(0, ""), pack.Part(1, "z"))
	for name, c := range map[string]struct{ data, want string }{
		"three parts":        {good, "0b=x 1a= 2b=z"},
		"keys after records": {pack.Seal(pack.Part(1, "x"), a, b), "0b=x"},
		"empty":              {},
		"plain":              {data: "a record that is longer than an MD5"},
		"only the magic":     {data: AggregateMagic},
		"wrong MD5":          {data: good[:len(good)-1] + "?"},
		"no parts":           {data: pack.Seal(a)},
		"unknown key":        {data: pack.Seal(a, pack.Part(0, "x"), pack.Part(1, "y"))},
		"long key":           {data: pack.Seal(pack.Field(fieldKeyTable, strings.Repeat("k", maxKeyBytes+1)), pack.Part(0, "x"))},
		"cut message":        {data: pack.Seal(a, pack.Part(0, "x"), pack.Part(0, "y")[:4])},
		"cut part":           {data: pack.Seal(a, pack.Part(0, "x"), pack.Field(fieldRecords, "\x1a\x05y"))},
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

func TestGunzip(t *testing.T) {
	long := strings.Repeat("0123456789", 10_000)
	corrupt := []byte(pack.Gzip(long))
	corrupt[len(corrupt)-6]++
	for name, c := range map[string]struct {
		data string
		want string
		ok   bool
	}{
		"short":                   {pack.Gzip("hello"), "hello", true},
		"empty":                   {pack.Gzip(""), "", true},
		"at the limit":            {pack.Gzip(long), long, true},
		"two members":             {pack.Gzip(long[1:]) + pack.Gzip("x"), long[1:] + "x", true},
		"above the limit":         {data: pack.Gzip(long + "x")},
		"members above the limit": {data: pack.Gzip(long) + pack.Gzip("x")},
		"wrong checksum":          {data: string(corrupt)},
		"cut":                     {data: pack.Gzip(long)[:40] + "\x01\x00\x00\x00"},
		"plain":                   {data: long},
	} {
		got, ok := Gunzip([]byte(c.data), len(long))
		if ok && string(got) != c.want || !ok && string(got) != c.data || ok != c.ok {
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
