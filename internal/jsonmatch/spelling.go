package jsonmatch

import "shardstream/internal/jsonscan"

// A pattern's key "a.b" means the same as {"a":{"b":...}}. In release 1.0.0 the two were different members, so a stored pattern
// can use both spellings, and demand different values of them. With the spellings merged, such a pattern might match nothing. So
// ParsePattern gives it a second tree, Pattern.literal, in which dots have no meaning. A document matches if either tree holds.

// spellsTwice reports whether an object of a pattern divides a path into keys in two ways.
//
// path leads to the object, with a dot after each key. spelling is the same text with a zero byte after each key instead, so both
// have the same length. For example, the path "a.b." has the spelling "a.b\x00" as one key, and "a\x00b\x00" as two. seen has the
// spelling of each path so far, and of each of its prefixes that ends before a dot.
func spellsTwice(object []byte, path, spelling string, seen map[string]string) bool {
	for raw, value := range jsonscan.Members(object) {
		key := string(jsonscan.Text(raw))
		if key == "$or" {
			for alternative := range jsonscan.Elements(value) {
				if spellsTwice(alternative, path, spelling, seen) {
					return true
				}
			}
			continue
		}
		below, spelt := path+key+".", spelling+key+"\x00"
		for end := len(path); end < len(below); end++ {
			if below[end] != '.' {
				continue
			}
			if other, ok := seen[below[:end]]; ok && other != spelt[:end] {
				return true
			}
			seen[below[:end]] = spelt[:end]
		}
		if jsonscan.IsObject(value) && spellsTwice(value, below, spelt, seen) {
			return true
		}
	}
	return false
}
