package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"shardstream/stream"
)

// This file has the part of store that implements raft.StableStore: the current term and the last vote.

// Indexes of the stable values, in the order in which raft sets them when it votes.
const (
	currentTerm = iota
	lastVoteTerm
	lastVoteCandidate
)

// stableKeys are raft's names for the stable values.
var stableKeys = [...]string{
	currentTerm:       "CurrentTerm",
	lastVoteTerm:      "LastVoteTerm",
	lastVoteCandidate: "LastVoteCand",
}

// Set changes a stable value. The value becomes durable with the next complete
// vote or the next entry.
func (s *store) Set(key, val []byte) error {
	which := slices.Index(stableKeys[:], string(key))
	if which < 0 {
		return s.fail(stream.Errorf(stream.Internal, "raftfsm.Set", "unknown key %q", key))
	}
	if err := s.setInMemory(which, val); err != nil {
		return err
	}
	if completesVote := which == lastVoteCandidate; !completesVote {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.write(func() error { return s.setMark(s.mark.marks) }, func() {})
}

// setInMemory changes a stable value. A vote's term takes effect only together with its candidate.
func (s *store) setInMemory(which int, val []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	switch which {
	case currentTerm:
		s.changeLocked(currentTerm, val)
	case lastVoteTerm:
		s.voteTerm = bytes.Clone(val)
	case lastVoteCandidate:
		s.changeLocked(lastVoteCandidate, val)
		if s.voteTerm != nil {
			s.changeLocked(lastVoteTerm, s.voteTerm)
			s.voteTerm = nil
		}
	}
	return nil
}

func (s *store) changeLocked(which int, val []byte) {
	if !bytes.Equal(s.values[which], val) {
		s.values[which] = bytes.Clone(val)
		s.counts[which]++
	}
}

// Get returns a stable value, or nil if it was never set.
func (s *store) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if which := slices.Index(stableKeys[:], string(key)); which >= 0 && s.err == nil {
		return s.values[which], nil
	}
	return nil, s.err
}

func (s *store) SetUint64(key []byte, val uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 returns a stable number, or 0 if it was never set.
func (s *store) GetUint64(key []byte) (uint64, error) {
	val, err := s.Get(key)
	if err != nil || val == nil {
		return 0, err
	}
	if len(val) != 8 {
		return 0, s.fail(corrupt(s.path, "the value of %s has %d bytes", key, len(val)))
	}
	return binary.BigEndian.Uint64(val), nil
}

// loadStableValues takes each stable value from the mark, unless bbolt's is as new. lastTerm is the
// term of the log's last entry.
func (s *store) loadStableValues(lastTerm uint64) error {
	for i, key := range stableKeys {
		val, count, err := s.stable(key)
		if err != nil {
			return err
		}
		if count < s.mark.stable[i] {
			val, count = s.mark.values[i], s.mark.stable[i]
			if val == nil {
				return corrupt(s.path, "the value of %s is older than the mark records", key)
			}
		}
		s.values[i], s.counts[i] = val, count
	}
	// After a crash, an entry may be durable while its term is not yet in the mark.
	term := s.values[currentTerm]
	isBehindLog := len(term) != 8 || binary.BigEndian.Uint64(term) < lastTerm
	if s.last > 0 && isBehindLog {
		s.values[currentTerm] = binary.BigEndian.AppendUint64(nil, lastTerm)
		s.counts[currentTerm]++
	}
	return nil
}

// stable reads a stable value and its change count from bbolt, where early releases stored them:
//
//	count u64 | value | CRC32C u32 over key, count, value
func (s *store) stable(key string) (val []byte, count uint64, err error) {
	const countSize, sumSize = 8, 4
	buf, err := s.bolt.Get([]byte(key))
	sumAt := len(buf) - sumSize
	switch {
	case errors.Is(err, raftboltdb.ErrKeyNotFound):
		return nil, 0, nil
	case err != nil:
		return nil, 0, err
	case sumAt < countSize || stableSum([]byte(key), buf[:sumAt]) != binary.BigEndian.Uint32(buf[sumAt:]):
		return nil, 0, corrupt(s.path, "the value of %s fails its checksum", key)
	}
	return buf[countSize:sumAt], binary.BigEndian.Uint64(buf), nil
}

func stableSum(key, val []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, val)
}
