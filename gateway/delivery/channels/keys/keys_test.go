package keys

import (
	"path"
	"strings"
	"testing"

	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
)

func namer(name, template, compression string) Namer {
	return Namer{Cluster: "cluster", Stream: name, Version: Version, Channel: &pb.Channel{Id: "id", Name: name, Settings: &pb.ChannelSettings{
		Compression: compression, DeadLetterPrefix: DefaultErrorPrefix(name, "id"),
		Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{KeyTemplate: template}},
	}}}
}

// TestKeysOfVersion1_D4 must never change, because another release may repeat a round.
func TestKeysOfVersion1_D4(t *testing.T) {
	const suffix = "-364b5f1a-000007-00000000000000000042"
	r := &pb.ChannelRange{Shard: 7, Start: 42, End: 50, FirstMs: 1772593500_000} // 2026-03-04 03:05 UTC
	for _, c := range []struct{ template, compression, want string }{
		{DefaultTemplate, "GZIP", "kinesis-channel/c/id/2026/03/04/03/c-id-2026-03-04-03-05" + suffix + ".gz"},
		{"!{stream-name}/y=!{yy}/!{extension}", "ZSTD", "c/y=26/" + suffix + ".zst"},
		{"x!{extension:.json.gz}", "GZIP", "x" + suffix + ".json.gz"},
		{"fixed!", "NONE", "fixed!" + suffix},
	} {
		if got, err := namer("c", c.template, c.compression).Object(r); got != c.want || err != nil {
			t.Errorf("%s: %s, %v", c.template, got, err)
		}
	}
	n := namer("c", "x", "NONE")
	if got, err := n.DeadLetters(r); got != "kinesis-channel/errors/c/id/failed"+suffix+"-errors.jsonl" || err != nil {
		t.Error(got, err)
	}
	if got, _ := (Namer{Cluster: n.Cluster, Channel: n.Channel, Version: Version, Choice: 1}).Object(r); got != "x-0f1a32d8-000007-00000000000000000042" {
		t.Error(got)
	}
	n.Version++
	if _, err := n.Object(r); err == nil {
		t.Error("an unknown version gave a key")
	}
}

func TestInvalidTemplates(t *testing.T) {
	for template, want := range map[string]string{
		"a..b": "consecutive periods", "a/./b": "consecutive periods", "/a": "consecutive periods", "a//b": "consecutive slashes",
		"a!{yyyy": "unclosed", "!{yy!{MM}": "unclosed", "!{partition-id}": "invalid variable: !{partition-id}", "!{}": "invalid variable",
		"a!{extension:json}": "invalid variable", "a!{extension:.JSON}": "invalid variable", "!{extension}a": "at its end",
		"!{extension}!{extension}": "only one", "a:b": "only letters", "a": "must end with", strings.Repeat("a", 984) + "!{extension}": "986",
	} {
		if err := Check("c", namer("c", template, "GZIP").Channel); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v", template, err)
		}
	}
}

func TestKeysStayInTheirBucket(t *testing.T) {
	parts := rapid.SampledFrom([]string{".", "/", "a", "!{channel-name}", "!{stream-name}", "!{extension}"})
	rapid.Check(t, func(t *rapid.T) {
		n := namer(rapid.StringMatching(`[.a]{1,3}`).Draw(t, "name"), strings.Join(rapid.SliceOfN(parts, 1, 6).Draw(t, "template"), ""), "NONE")
		if rapid.Bool().Draw(t, "own prefix") {
			n.Channel.Settings.DeadLetterPrefix = rapid.StringMatching(`[./a]{1,5}`).Draw(t, "prefix")
		}
		for _, key := range []func(*pb.ChannelRange) (string, error){n.Object, n.DeadLetters} {
			if got, err := key(&pb.ChannelRange{}); err == nil && path.Clean("/"+got) != "/"+got {
				t.Fatal(got)
			}
		}
	})
}

func TestDifferentPlansHaveDifferentKeys_D4(t *testing.T) {
	seen := make(map[string]bool)
	for i := range uint32(32) {
		n := namer("c", "failed!{extension:.jsonl}", "NONE")
		n.Channel.Settings.DeadLetterPrefix = ""
		n.Cluster, n.Channel.Id = string('a'+rune(i&1)), string('a'+rune(i&2))
		r := &pb.ChannelRange{Shard: i & 4, Start: uint64(i & 8), Recoveries: i & 16}
		for _, key := range []func(*pb.ChannelRange) (string, error){n.Object, n.DeadLetters} {
			got, err := key(r)
			if err != nil || seen[got] {
				t.Fatal(got, err)
			}
			seen[got] = true
		}
	}
}
