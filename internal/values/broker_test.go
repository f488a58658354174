package values

import "testing"

func TestBrokerAddress(t *testing.T) {
	for word, want := range map[string]string{
		"node-1": "node-1:7070", " 10.0.0.1 ": "10.0.0.1:7070", "[::1]": "[::1]:7070", "a:1": "a:1", "7171": "127.0.0.1:7171",
		"": "", "::1:7070": "", "a/b": "", "a b": "", "a;b": "", "HOST:PORT": "",
	} {
		if got, err := BrokerAddress(word); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q and %v, want %q", word, got, err, want)
		}
	}
}
