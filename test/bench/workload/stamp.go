package workload

import (
	"crypto/aes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"time"
)

// KeySize is the length of a partition key, which is that of a UUID.
const KeySize = 36

// A stamp identifies a record. Its partition key holds the stamp, so the record's data stays real.
type stamp struct {
	serial   uint64        // counts the records of all producers
	due      time.Duration // when the call was scheduled, since epoch
	producer uint16
	shared   bool // all records of the call have this key, and serial is that of the first
}

var epoch = time.Now()

// scrambler makes keys as random as real UUIDs, so that they compress no better.
var scrambler, _ = aes.NewCipher(make([]byte, 16)) // the key has a valid length

// uuidGroups holds the bounds of a UUID's groups in its 16 bytes.
var uuidGroups = [...][2]int{{0, 4}, {4, 6}, {6, 8}, {8, 10}, {10, 16}}

// appendKey appends the stamp in the format of a UUID.
func (s stamp) appendKey(key []byte) []byte {
	var block [aes.BlockSize]byte
	binary.BigEndian.PutUint64(block[0:], s.serial<<16|uint64(s.producer))
	binary.BigEndian.PutUint64(block[8:], uint64(s.due)<<1)
	if s.shared {
		block[15] |= 1
	}
	scrambler.Encrypt(block[:], block[:])
	for i, group := range uuidGroups {
		if i > 0 {
			key = append(key, '-')
		}
		key = hex.AppendEncode(key, block[group[0]:group[1]])
	}
	return key
}

func parseStamp(key []byte) (stamp, error) {
	if len(key) != KeySize {
		return stamp{}, fmt.Errorf("the key %q is not a UUID", key)
	}
	var block [aes.BlockSize]byte
	for dashes, group := range uuidGroups {
		digits := key[2*group[0]+dashes : 2*group[1]+dashes]
		if _, err := hex.Decode(block[group[0]:], digits); err != nil {
			return stamp{}, fmt.Errorf("the key %q is not a UUID", key)
		}
	}
	scrambler.Decrypt(block[:], block[:])
	identity := binary.BigEndian.Uint64(block[0:])
	timing := binary.BigEndian.Uint64(block[8:])
	return stamp{serial: identity >> 16, producer: uint16(identity), due: time.Duration(timing >> 1), shared: timing&1 == 1}, nil
}
