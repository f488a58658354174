package bucket

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// checksums is the set of checksums that protect the bodies of an upload (D3). All servers verify MD5.
// CRC32C takes a fifth of the time, but some servers ignore or refuse it.
type checksums int32

const (
	bothChecksums checksums = iota // until the server has shown what it supports
	onlyCRC32C
	onlyMD5 // final
)

// of returns the values of the two headers.
func (c checksums) of(body []byte) (md5, crc32c *string) {
	if c != onlyCRC32C {
		md5 = contentMD5(body)
	}
	if c != onlyMD5 {
		sum := crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))
		crc32c = new(base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum)))
	}
	return md5, crc32c
}

func contentMD5(content []byte) *string {
	sum := md5.Sum(content)
	return new(base64.StdEncoding.EncodeToString(sum[:]))
}

// checksumChoice holds the checksums for the next uploads to one server.
type checksumChoice struct{ atomic.Int32 }

func (c *checksumChoice) next() checksums { return checksums(c.Load()) }

// stored learns from the CRC32C in the answer to a body. It returns an error if the server has verified no checksum.
func (c *checksumChoice) stored(used checksums, sent, answered *string) error {
	if sent != nil && *sent == aws.ToString(answered) {
		c.CompareAndSwap(int32(bothChecksums), int32(onlyCRC32C))
		return nil
	}
	if c.Store(int32(onlyMD5)); used == onlyCRC32C {
		return errors.New("the server has stopped confirming CRC32C; the next attempt uses MD5")
	}
	return nil
}

var checksumRefusals = []int{http.StatusBadRequest, http.StatusInternalServerError, http.StatusNotImplemented}

// failed learns from an upload's error. Servers refuse CRC32C with many codes, and a wrong guess only costs time.
func (c *checksumChoice) failed(err error) {
	if r, ok := errors.AsType[*refusal](err); ok && r.code != "RequestTimeout" && slices.Contains(checksumRefusals, r.status) {
		c.Store(int32(onlyMD5))
	}
}
