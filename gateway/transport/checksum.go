package transport

import (
	"hash/crc32"
	"strconv"
)

// DynamoDBType is the content type of DynamoDB's requests and answers.
const DynamoDBType = "application/x-amz-json-1.0"

// WithChecksum returns the reply with the checksum of its body, which DynamoDB's clients verify.
func (a Reply) WithChecksum() Reply {
	a.Fields = append(a.Fields, Field{"x-amz-crc32", strconv.FormatUint(uint64(crc32.ChecksumIEEE(a.Body)), 10)})
	return a
}
