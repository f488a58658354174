package member

import (
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/internal/mtls"
	"shardstream/test/harness/certs"
)

// keysOf returns one key for each hex digit. The key repeats its digit.
func keysOf(t *testing.T, digits string) *Keys {
	path, text := filepath.Join(t.TempDir(), "keys"), ""
	for _, d := range digits {
		text += strings.Repeat(string(d), 32) + "\n"
	}
	must(t, os.WriteFile(path, []byte(text), 0o600))
	k, err := OpenKeys(path, mtls.Require)
	must(t, err)
	return k
}

func TestGossipKeysFollowTheirFile(t *testing.T) {
	k := keysOf(t, "1")
	for _, digits := range []string{"12", "21", "2", "345", "4"} {
		want := keysOf(t, digits).file.Current()
		if k.install(want); fmt.Sprint(k.ring.GetKeys()) != fmt.Sprint(*want) {
			t.Errorf("keys %s: the ring has %x", digits, k.ring.GetKeys())
		}
	}
	for _, text := range []string{"", "abcd", strings.Repeat("1", 32) + "\n?"} {
		if _, err := parseKeys([][]byte{[]byte(text)}); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestInvalidFileKeepsNoRemovedGossipKey(t *testing.T) {
	first, second := strings.Repeat("1", 32), strings.Repeat("2", 32)
	for text, digits := range map[string]string{second + "\n?": "2", "# " + first + "\n" + second: "2", "?": "12"} {
		k := keysOf(t, "12")
		if got := *k.file.Revoke(k.file.Current(), []byte(text)); fmt.Sprint(got) != fmt.Sprint(keysOf(t, digits).Current()) {
			t.Errorf("%q leaves %x", text, got)
		}
	}
}

// TestForgedGossipPackets sends a recorded packet with a changed version byte, and a ping without
// encryption. The node must survive, and answer only the encrypted ping that follows.
func TestForgedGossipPackets(t *testing.T) {
	keys := keysOf(t, "1")
	g, err := Open(Config{Facts: Facts{NodeID: "a"}, Bind: "127.0.0.1:0", Keys: keys})
	must(t, err)
	defer g.Close()
	c, err := net.Dial("udp", g.Self().Gossip)
	must(t, err)
	defer c.Close()
	block, _ := aes.NewCipher(keys.ring.GetPrimaryKey())
	gcm, _ := cipher.NewGCMWithRandomNonce(block)
	const ping, compound = "\x00\x81\xa5SeqNo", "\x07\x01\x00\x09" // a sequence number follows ping
	for _, packet := range [][]byte{
		gcm.Seal([]byte{0}, nil, []byte(strings.Repeat("\xff", 32)), nil),
		[]byte(compound + ping + "\x01"),
		gcm.Seal([]byte{1}, nil, []byte(compound+ping+"\x02"), nil),
	} {
		_, err := c.Write(packet)
		must(t, err)
	}
	answer := make([]byte, 1500)
	n, err := c.Read(answer)
	must(t, err)
	if ack, err := gcm.Open(nil, nil, answer[1:n], nil); !strings.Contains(string(ack), "SeqNo\x02") {
		t.Errorf("the first answer is %q, %v", ack, err)
	}
}

func TestSeedWithoutTLS(t *testing.T) {
	seed, err := Open(Config{Facts: Facts{NodeID: "a"}, Bind: "127.0.0.1:0"})
	must(t, err)
	defer seed.Close()
	g, err := Open(Config{Facts: Facts{NodeID: "b"}, Bind: "127.0.0.1:0", TLS: certs.New(t).Identity(mtls.Broker, mtls.Require)})
	must(t, err)
	defer g.Close()
	_, err = g.list.Join([]string{seed.address})
	if err = explain(seed.address, err); !strings.Contains(err.Error(), "--certs") {
		t.Error(err)
	}
}

func TestGossipKeysAsWindowsSavesThem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys")
	for _, text := range []string{"\ufeff" + strings.Repeat("1", 32) + "\r\n", "\xff\xfe" + strings.Repeat("1\x00", 32) + "\n\x00"} {
		must(t, os.WriteFile(path, []byte(text), 0o600))
		if k, err := OpenKeys(path, mtls.Require); err != nil || string(k.ring.GetPrimaryKey()) != strings.Repeat("\x11", 16) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
