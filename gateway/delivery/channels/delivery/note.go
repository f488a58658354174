package delivery

import (
	"fmt"
	"strings"
)

// LetterNote describes the dead letters of a round. The metadata keeps its text as the channel's last
// error.
type LetterNote struct {
	Round       uint64
	DeadLetters uint64
	Records     uint64 // including the dead letters
	Reason      string // of the last dead letter
}

const noteFormat = "round %d made dead letters of %d of %d records"

func (n LetterNote) String() string {
	return fmt.Sprintf(noteFormat+": %s", n.Round, n.DeadLetters, n.Records, n.Reason)
}

// ParseLetterNote returns the note in a channel's last error, and reports whether that is one.
func ParseLetterNote(text string) (n LetterNote, ok bool) {
	text, n.Reason, _ = strings.Cut(text, ": ")
	_, err := fmt.Sscanf(text, noteFormat, &n.Round, &n.DeadLetters, &n.Records)
	return n, err == nil
}
