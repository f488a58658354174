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
	useAWSFile(t, "AWS_SHARED_CREDENTIALS_FILE", "[staging]\naws_access_key_id = STAGING\naws_secret_access_key = s\n")
	profile := stagingProfile(n)
	edit := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(profile) }
	const noAddress, noSection, badLine = "names no (endpoint|brokers)", `has no section \[profile staging\]`, `line \d+: `
	const toDefault = "AWS_ENDPOINT_URL=http://127.0.0.1:4567 SHARDSTREAM_BROKER=127.0.0.1:7070 "
	for name, c := range map[string]struct{ content, cause string }{
		"unchanged":           {profile, ""},
		"byte order mark":     {"\ufeff" + profile, noSection},
		"Windows line ends":   {edit("\n", "\r\n"), ""},
		"tabs and comments":   {edit("  ", "\t", "]", "] # staging", " = ", "="), ""},
		"misspelt section":    {edit("= staging", "= Staging"), `has no section \[services Staging\]`},
		"lost indentation":    {edit("  ", ""), noAddress},
		"no-break spaces":     {edit("  ", "\u00a0\u00a0"), noAddress},
		"misspelt services":   {edit("kinesis", "kenesis", "shardstream", "shardsteam"), noAddress},
		"misspelt settings":   {edit("endpoint_url", "endpoint", "broker", "brokers"), noAddress},
		"misspelt key":        {edit("services =", "service ="), noAddress},
		"header without type": {edit("profile ", ""), noSection},
		"header in capitals":  {edit("profile staging", "Profile Staging"), noSection},
		"unclosed header":     {edit("profile staging]", "profile staging"), noSection},
		"no services line":    {edit("services = staging\n", ""), noAddress},
		"UTF-16":              {"\xff\xfe" + strings.Join(strings.Split(profile, ""), "\x00") + "\x00", noSection},
		"Macintosh line ends": {edit("\n", "\r"), noSection},
		"joined files":        {"[profile staging]\nendpoint_url = " + n.endpoint + "\n\ufeff[profile other]\nservices = other\n", badLine},
		"repeated section":    {profile + "[services staging]\nkinesis =\n  endpoint_url = http://127.0.0.1:4567\n", badLine},
		"flag as key":         {"[profile staging]\nendpoint-url = " + n.endpoint, noAddress},
		"no services section": {edit("services = staging\n\n[services staging]\n", ""), noAddress},
	} {
		t.Run(name, func(t *testing.T) {
			useAWSFile(t, "AWS_CONFIG_FILE", c.content)
			status := 0
			if c.cause != "" {
				status = 2
			}
			for _, command := range []string{"stream mode staged", "tail staged --no-follow", "cluster members"} {
				paste(t, "shardstream "+command+" --profile staging", status, c.cause)
				paste(t, toDefault+"shardstream "+command+" --profile staging", status, c.cause)
			}
			paste(t, "SHARDSTREAM_PROFILE=staging shardstream cluster members", status, c.cause)
			paste(t, "AWS_PROFILE=staging AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= shardstream stream mode staged", status, c.cause)
			paste(t, "shardstream stream mode staged --profile staging --endpoint "+n.endpoint, 0, "^stream staged .*\n$")
			if count := strays.Swap(0); count > 0 {
				t.Errorf("the cluster at the default address got %d connections", count)
			}
		})
	}

	useAWSFile(t, "AWS_CONFIG_FILE", edit("endpoint_url", "endpoint-url")) // only the brokers' address is intact
	paste(t, "shardstream stream mode staged --profile staging", 2, noAddress)
	paste(t, "shardstream cluster members --profile staging", 0, "")

	useAWSFile(t, "AWS_CONFIG_FILE", "\ufeff"+profile)
	paste(t, "AWS_PROFILE=staging shardstream cluster members", 2, noSection)
	useAWSFile(t, "AWS_CONFIG_FILE", "")
	paste(t, "AWS_ENDPOINT_URL="+n.endpoint+" shardstream stream list --profile staging", 0, "staged") // only the credentials file has it
	paste(t, toDefault+"shardstream stream list --profile absent", 2, "absent")

	useAWSFile(t, "AWS_CONFIG_FILE", "[profile staging]\ns3 =\n  endpoint_url = http://127.0.0.1:1\n")
	paste(t, "AWS_ENDPOINT_URL="+n.endpoint+" shardstream stream list --profile staging", 0, "staged") // the profile has only the key
	paste(t, "shardstream stream mode orders --profile staging", 2, noAddress)
	t.Setenv("AWS_PROFILE", "staging")
	paste(t, "shardstream stream delete orders --yes", 2, noAddress)
	useAWSFile(t, "AWS_CONFIG_FILE", profile)
	paste(t, "shardstream stream list", 0, "staged")
	paste(t, "shardstream cluster members", 0, "")
	if count := strays.Swap(0); count > 0 {
		t.Errorf("the cluster at the default address got %d connections", count)
	}
	paste(t, "AWS_ENDPOINT_URL=http://127.0.0.1:4567 shardstream stream list", 0, "orders")
}
