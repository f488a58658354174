package jsonmatch

import "shardstream/internal/jsonscan"

// In release 1.0.0, "a.b" and {"a":{"b":...}} were different members, so a stored pattern can demand different things
// of them. Such a pattern still matches the documents that have its keys as written.

// spellsTwice reports whether an object of a pattern divides a path into keys in two ways. spelling is the object's path
// with a zero byte after each key, and seen has the spelling of each path so far.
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
