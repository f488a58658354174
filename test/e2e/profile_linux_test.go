package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestProfileReachesItsClusterOrNamesTheMistake(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	strays := startDefaultCluster(t)
	keys := filepath.Join(t.TempDir(), "keys.yaml")
	must(t, os.WriteFile(keys, []byte("keys: [{access-key: STAGING, secret-key: s}]"), 0o600))
	n := start(t, "--ephemeral", "--stream", "staged:1", "--auth", "sigv4", "--credentials", keys)
	useAWSFile(t, "AWS_SHARED_CREDENTIALS_FILE", "\ufeff[staging]\naws_access_key_id = STAGING\naws_secret_access_key = s\n")
	profile := stagingProfile(n)
	edit := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(profile) }
	const skipped, block = `line \d of .* has no effect`, "the indented line"
	for name, c := range map[string]struct{ content, cause string }{
		"unchanged":           {profile, ""},
		"byte order mark":     {"\ufeff" + profile, ""},
		"UTF-16":              {"\xff\xfe" + strings.Join(strings.Split(profile, ""), "\x00") + "\x00", ""},
		"Windows line ends":   {edit("\n", "\r\n"), ""},
		"tabs and comments":   {edit("  ", "\t", "]", "] # staging", " = ", "="), ""},
		"misspelt section":    {edit("= staging", "= Staging"), `no section \[services Staging\]`},
		"lost indentation":    {edit("  ", ""), block},
		"no-break spaces":     {edit("  ", "\u00a0\u00a0"), block},
		"misspelt services":   {edit("kinesis", "kenesis", "shardstream", "shardsteam"), block},
		"misspelt settings":   {edit("endpoint_url", "endpoint", "broker", "brokers"), block},
		"misspelt key":        {edit("services =", "service ="), skipped},
		"header without type": {edit("profile ", ""), skipped},
		"header in capitals":  {edit("profile staging", "Profile Staging"), skipped},
		"unclosed header":     {edit("profile staging]", "profile staging"), skipped},
		"no services line":    {edit("services = staging\n", ""), "add 'services = staging'"},
		"flag as key":         {"[profile staging]\nendpoint-url = " + n.endpoint, skipped},
		"no services section": {edit("services = staging\n\n[services staging]\n", ""), skipped},
	} {
		t.Run(name, func(t *testing.T) {
			useAWSFile(t, "AWS_CONFIG_FILE", c.content)
			status := 0
			if c.cause != "" {
				status = 2
			}
			for _, command := range []string{"stream mode staged", "tail staged --no-follow", "cluster members"} {
				paste(t, "shardstream "+command+" --profile staging", status, c.cause)
			}
			paste(t, "SHARDSTREAM_PROFILE=staging shardstream cluster members", status, c.cause)
			paste(t, "shardstream stream mode staged --profile staging --endpoint "+n.endpoint, 0, "^stream staged .*\n$")
			if count := strays.Swap(0); count > 0 {
				t.Errorf("the cluster at the default address got %d connections", count)
			}
		})
	}

	useAWSFile(t, "AWS_CONFIG_FILE", edit("endpoint_url", "endpoint-url")) // only the brokers' address is intact
	paste(t, "shardstream stream mode staged --profile staging", 2, block)
	paste(t, "shardstream cluster members --profile staging", 0, "")

	useAWSFile(t, "AWS_CONFIG_FILE", "[profile staging]\ns3 =\n  endpoint_url = http://127.0.0.1:1\n")
	paste(t, "shardstream stream mode orders --profile staging", 0, "warning: profile staging names no endpoint.*127.0.0.1:4567")
	t.Setenv("AWS_PROFILE", "staging")
	paste(t, "shardstream stream mode orders 2>&1 >/dev/null", 0, "^$")
	useAWSFile(t, "AWS_CONFIG_FILE", profile)
	paste(t, "shardstream stream mode orders >/dev/null", 0, "^warning: .*127.0.0.1:4567.*AWS_PROFILE.*\n$")
	paste(t, "shardstream cluster members --broker 127.0.0.1:7070 >/dev/null", 0, "^warning: .*127.0.0.1:7070.*AWS_PROFILE.*\n$")
	paste(t, "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= shardstream stream mode staged --endpoint "+n.endpoint+" >/dev/null", 0, "^$")
}
