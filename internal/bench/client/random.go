package client

import "encoding/binary"

// Fill fills b with incompressible bytes that depend only on the seed. It uses SplitMix64, which
// needs neither a setup nor a call for each word.
func Fill(b []byte, seed uint64) {
	const step = 0x9e3779b97f4a7c15
	for ; len(b) >= 8; b = b[8:] {
		seed += step
		binary.LittleEndian.PutUint64(b, mix(seed))
	}
	var last [8]byte
	binary.LittleEndian.PutUint64(last[:], mix(seed+step))
	copy(b, last[:])
}

func mix(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
