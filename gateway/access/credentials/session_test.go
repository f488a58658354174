package credentials

import (
	"strings"
	"testing"
	"time"
)

// During an update, gateways of both versions must accept each other's sessions.
func TestSessionsEqualThoseOfRelease1(t *testing.T) {
	text, key := keyK+roleR+"    keys: [k]\n", []byte("key")
	for want, n := range map[string]Session{
		"ASIAZSO7NCEOSGITTDR6 sRLtnzZ7tfOzuLN+x0AfWapaaG6u5XSxtRxXsDYT MSByIG4gMSAzNjAwMDAxIHRydWUgInNob3AtYXBwIg": {
			Issuer: "https://idp", Subject: "shop-app",
		},
		"ASIAAFN6D27OYZ4IPJF4 Wf1uZV/yLrjnMVcHUZom+txACEufoLWCWzJYsA7b MSByIG4gMSAzNjAwMDAxIGZhbHNlICJrIg": {Subject: "k"},
	} {
		n.Role, n.Name, n.Issued = "r", "n", time.UnixMilli(1)
		c, err := mustParse(t, text).Assume(n, 0, key)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.AccessKey + " " + c.Secret.Key + " " + c.Secret.Token; got != want {
			t.Errorf("got %s, want %s", got, want)
			continue
		}
		wider := mustParse(t, strings.Replace(text, "audience: a", "audience: [b, a]", 1))
		found := wider.FindSession([]byte(c.AccessKey), []byte(c.Secret.Token), [][]byte{key})
		if found == nil || found.Secret.Key != c.Secret.Key {
			t.Errorf("a new audience has ended the session of %s", n.Subject)
		}
	}
}
