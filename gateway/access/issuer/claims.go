package issuer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// Claims is the payload of a verified token.
type Claims map[string]any

// parseClaims decodes a verified payload. It drops the email address and the phone number unless the issuer has verified them,
// because many issuers let users enter any value, and a role may require these claims.
func parseClaims(payload []byte) (c Claims) {
	d := json.NewDecoder(bytes.NewReader(payload))
	d.UseNumber()    // a float would confuse long ids
	_ = d.Decode(&c) // Verify has checked the syntax
	for _, name := range []string{"email", "phone_number"} {
		if verified := c[name+"_verified"]; verified != true && verified != "true" { // some issuers send a string
			delete(c, name)
		}
	}
	return c
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

// Values returns a claim's value, or the items of its list, as texts of 1 to 255 bytes. A name that begins
// with a slash is a path through nested objects, as in RFC 6901.
func (c Claims) Values(name string) (texts []string) {
	value := c[name]
	if path, ok := strings.CutPrefix(name, "/"); ok {
		value = map[string]any(c)
		for step := range strings.SplitSeq(path, "/") {
			object, _ := value.(map[string]any)
			value = object[pointerEscapes.Replace(step)]
		}
	}
	items, ok := value.([]any)
	if !ok {
		items = []any{value}
	}
	for _, item := range items {
		switch item.(type) {
		case string, bool, json.Number:
			if text := fmt.Sprint(item); text != "" && len(text) <= maxSubject {
				texts = append(texts, text)
			}
		}
	}
	return texts
}
