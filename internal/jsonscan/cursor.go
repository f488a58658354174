package jsonscan

// A Cursor reads nested values in one pass, whereas Members and Elements pass over a value once for each level above it.
// It detects truncated text, but accepts some other invalid JSON.
type Cursor struct {
	Rest   []byte
	Failed bool // the text is not what the caller has asked for
}

// Open consumes the bracket that starts an object or an array.
func (c *Cursor) Open(bracket byte) {
	if c.peek() != bracket {
		c.Failed = true
		return
	}
	c.Rest = c.Rest[1:]
}

// More reports whether the open object or array has another item. At its end, More consumes the closing bracket.
func (c *Cursor) More() bool {
	if next := c.peek(); next == '}' || next == ']' {
		c.Rest = c.Rest[1:]
		return false
	}
	return !c.Failed
}

// Next consumes a name or a value, and returns it as written.
func (c *Cursor) Next() (value []byte) {
	value, c.Rest = Next(c.Rest)
	if len(c.Rest) == 0 { // a bracket must follow
		c.Failed = true
		return nil
	}
	return value
}

// peek skips separators, and returns the next byte, or 0 at the end.
func (c *Cursor) peek() byte {
	for len(c.Rest) > 0 && separates[c.Rest[0]] {
		c.Rest = c.Rest[1:]
	}
	return at(c.Rest, 0)
}
