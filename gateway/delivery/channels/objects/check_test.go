package objects

import (
	"cmp"
	"errors"
	"net/http"
	"strings"
	"testing"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/internal/bucket"
)

// grants returns the refusals of a key that has rights such as "put errors/": an action and a prefix.
func grants(rights ...string) func(*http.Request, string) int {
	return func(r *http.Request, key string) int {
		action := map[string]string{"GET": "get", "HEAD": "get", "PUT": "put", "POST": "put", "DELETE": "delete"}[r.Method]
		if r.URL.Query().Has("prefix") {
			action = "list"
		}
		for _, right := range rights {
			if strings.HasPrefix(action+" "+key, right) {
				return 0
			}
		}
		return http.StatusForbidden
	}
}

// answers returns a status to the requests that have a parameter or a header.
func answers(status int, name string) func(*http.Request, string) int {
	return func(r *http.Request, _ string) int {
		if r.URL.Query().Has(name) || r.Header.Get(name) != "" {
			return status
		}
		return 0
	}
}

func TestCheckPassesOnlyIfRoundsWork(t *testing.T) {
	for name, c := range map[string]struct {
		refuse       func(*http.Request, string) int
		kmsKey       string
		fatal, lacks string
		left         int // test objects
	}{
		"all rights":        {},
		"list and put":      {refuse: grants("list", "put"), lacks: "s3:DeleteObject", left: 2},
		"own prefixes":      {refuse: grants("list data/", "put data/", "list errors/", "put errors/", "delete errors/"), lacks: "without marks"},
		"no conditions":     {refuse: answers(http.StatusNotImplemented, "If-None-Match")},
		"no CRC32C":         {refuse: answers(http.StatusBadRequest, "X-Amz-Checksum-Crc32c")},
		"no multipart":      {refuse: answers(http.StatusNotImplemented, "uploads"), fatal: "in a multipart upload"},
		"lost upload":       {refuse: answers(http.StatusNotFound, "uploadId"), lacks: "above 8 MiB"},
		"read only":         {refuse: grants("list", "get"), fatal: "need s3:PutObject"},
		"no list":           {refuse: grants("put", "get", "delete"), fatal: "need s3:ListBucket"},
		"only letters":      {refuse: grants("list", "put errors/"), fatal: "can't write s3://lake/data/"},
		"no letters":        {refuse: grants("list", "put data/"), fatal: "can't write s3://lake/errors/"},
		"letters not found": {refuse: grants("list data/", "put"), fatal: "can't list s3://lake/errors/"},
		"KMS without get":   {refuse: grants("list", "put"), kmsKey: "k", fatal: "need s3:GetObject"},
	} {
		t.Run(name, func(t *testing.T) {
			s := &smallS3{refuse: c.refuse}
			sink, letters := s.sinks(t)
			settings := sink.Keys.Channel.Settings
			settings.GetObjects().KeyTemplate, settings.DeadLetterPrefix, settings.KmsKeyId = "data/o", "errors/", c.kmsKey
			var err error
			for range 2 {
				err = cmp.Or(sink.Check(t.Context()), letters.Check(t.Context()))
			}
			if c.fatal != "" {
				if _, fatal := errors.AsType[*delivery.Fatal](err); !fatal || !strings.Contains(err.Error(), c.fatal) {
					t.Errorf("got %v, want a fatal error with %q", err, c.fatal)
				}
				return
			}
			must(t, err)
			if lacks := errors.Join(sink.Bucket.Lacks...); (lacks == nil) != (c.lacks == "") || lacks != nil && !strings.Contains(lacks.Error(), c.lacks) {
				t.Errorf("it lacks %v, want %q", lacks, c.lacks)
			}
			if len(s.contents("")) != c.left || len(s.contents("data/")) > 0 {
				t.Errorf("the checks have left %q", s.objects)
			}
			for range 2 {
				deliver(t, sink, roundOf(0, "1", "bad"))
			}
			if len(s.contents("data/")) != 1 || len(s.contents("errors/failed")) != 1 {
				t.Errorf("the rounds have left %q", s.objects)
			}
		})
	}
}

func TestCheckFindsAnUnknownStorageClass(t *testing.T) {
	sink := (&smallS3{refuse: answers(http.StatusNotImplemented, "X-Amz-Storage-Class")}).sink(t)
	sink.Keys.Channel.Settings.GetObjects().StorageClass = "GLACIER_IR"
	if _, fatal := errors.AsType[*delivery.Fatal](sink.Check(t.Context())); !fatal {
		t.Error("the check accepts a class with which no round works")
	}
}

// A 400 without a known code can be about a damaged body.
func TestUnclearAnswerIsNotFatal(t *testing.T) {
	sink := (&smallS3{refuse: answers(http.StatusBadRequest, "partNumber")}).sink(t)
	if err := sink.Check(t.Context()); err == nil || errors.As(err, new(*delivery.Fatal)) || bucket.IsPermanent(err) {
		t.Errorf("got %#v", err)
	}
}

func TestByteArraysNeedNoRightToDeadLetters(t *testing.T) {
	_, letters := (&smallS3{refuse: grants("list o", "put o")}).sinks(t)
	letters.Keys.Channel.Settings.Format = "BYTE_ARRAY"
	must(t, letters.Check(t.Context()))
}
