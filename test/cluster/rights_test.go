//go:build linux

package cluster

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/internal/bucket"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/lake"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

// documentedPolicy returns the first IAM policy of a page, and its rights.
func documentedPolicy(t *testing.T, page string) (policy string, rights []string) {
	text, err := os.ReadFile(filepath.Join("../../docs", page))
	must(t, err)
	policy = regexp.MustCompile(`(?s)\{"Version".*?\n\]\}`).FindString(string(text))
	if rights = regexp.MustCompile(`s3:[A-Z]\w+`).FindAllString(policy, -1); len(rights) == 0 {
		t.Fatalf("%s has no policy", page)
	}
	return policy, rights
}

// without replaces a right by a useless one, because a statement needs an action.
func without(policy, right string) string {
	return strings.ReplaceAll(policy, right, cmp.Or(map[string]string{"s3:ListBucket": "s3:ListBucketVersions"}[right], "s3:GetObjectTagging"))
}

// keyedDev is `shardstream dev` with the stream s. It and its commands have one key of MinIO.
type keyedDev struct{ *process }

func startKeyedDev(t *testing.T, s3 lake.MinIO, policy string, flags ...string) *keyedDev {
	dev := harness.New(t, program).Add(harness.Dev, "dev", append([]string{"--stream", "s:1", "--transition-delay", "0"}, flags...)...)
	dev.Env = slices.Concat(os.Environ(), lake.Env(), []string{
		"AWS_ACCESS_KEY_ID=" + s3.AddKey(t, []byte(policy)), "AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL_S3=" + s3.URL,
		"SHARDSTREAM_ENDPOINT=" + dev.Endpoint(), "SHARDSTREAM_BROKER=" + dev.GRPC,
	})
	dev.Start(t)
	dev.Banner(t, "endpoint")
	return &keyedDev{dev}
}

func (d *keyedDev) try(t *testing.T, stdin, line string) (string, error) {
	cmd := exec.CommandContext(t.Context(), program, strings.Fields(line)...)
	cmd.Env, cmd.Stdin = d.Env, strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (d *keyedDev) run(t *testing.T, stdin, line string) string {
	t.Helper()
	out, err := d.try(t, stdin, line)
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return out
}

// storedBelow returns the content of all objects below a location, in the order of their keys.
func storedBelow(t *testing.T, s3 lake.MinIO, location string) (all string) {
	t.Helper()
	b, err := bucket.S3Config{Endpoint: s3.URL, AccessKey: lake.AccessKey, SecretKey: lake.SecretKey}.Open(t.Context(), location)
	must(t, err)
	objects, err := b.List(t.Context(), "")
	for _, o := range objects {
		content, failed := b.Get(t.Context(), o.Key)
		all, err = all+string(content), cmp.Or(err, failed)
	}
	must(t, err)
	return all
}

func TestLakeRightsOfChannels(t *testing.T) {
	s3 := lake.StartMinIO(t, "lake")
	policy, rights := documentedPolicy(t, "develop/channels.md")
	const create = "channel create c --stream s --bucket lake --from trim-horizon --freshness 1s "
	const own = "--key-template team/data/o --dead-letter-prefix team/errors/"
	ownPolicy := strings.ReplaceAll(policy, "kinesis-channel/", "team/")
	refused := map[string][3]string{
		"no dead letters": {strings.ReplaceAll(ownPolicy, "lake/team/", "lake/team/data/"), own, "for dead letters: .*s3:PutObject"},
		"no data":         {strings.ReplaceAll(ownPolicy, "lake/team/", "lake/team/errors/"), own, "team/data/.*s3:PutObject"},
	}
	for _, right := range rights {
		refused["without "+right] = [3]string{without(policy, right), "", right}
	}
	for name, c := range refused {
		t.Run(name, func(t *testing.T) {
			out, err := startKeyedDev(t, s3, c[0], "--delivery-endpoint", s3.URL).try(t, "", create+c[1])
			if t.Log(out); err == nil || !regexp.MustCompile("has failed: .*"+c[2]).MatchString(out) {
				t.Errorf("got %v, want a failure with %q", err, c[2])
			}
		})
	}
	// The first round needs a multipart upload.
	large := strings.Repeat(`"`+strings.Repeat("x", 500_000)+"\"\n", 18)
	for name, c := range map[string][4]string{
		"the documented rights": {policy, "", "kinesis-channel/c", "kinesis-channel/errors"},
		"only its own prefix":   {ownPolicy, own, "team/data", "team/errors"},
	} {
		t.Run(name, func(t *testing.T) {
			d := startKeyedDev(t, s3, c[0], "--delivery-endpoint", s3.URL)
			d.run(t, large, "put s")
			d.run(t, "", create+c[1])
			d.run(t, "", "channel status c --wait --timeout 5m")
			d.run(t, "no JSON\n2\n", "put s")
			if out := d.run(t, "", "channel status c --wait --timeout 5m --accept-loss 1"); strings.Contains(out, "WARNING") {
				t.Error(out)
			}
			data, letters := storedBelow(t, s3, "s3://lake/"+c[2]), storedBelow(t, s3, "s3://lake/"+c[3])
			if data != large+"2\n" || strings.Count(letters, "INVALID_JSON") != 1 {
				t.Errorf("got %d bytes of records, and the dead letters %q", len(data), letters)
			}
		})
	}
}

func TestLakeRightsOfBackups(t *testing.T) {
	s3 := lake.StartMinIO(t, "backups")
	policy, rights := documentedPolicy(t, "operate/backup.md")
	for i, right := range append(rights, "nothing") {
		t.Run("without "+right, func(t *testing.T) {
			d, location := startKeyedDev(t, s3, without(policy, right)), fmt.Sprint("s3://backups/shardstream/", i)
			d.run(t, "1\n", "put s")
			out, err := d.try(t, "", "backup "+location+" --keep 1h")
			complete := right == "nothing" || right == "s3:DeleteObject"
			if t.Log(out); (err == nil) != complete || strings.Contains(out, "need "+right) == (right == "nothing") {
				t.Errorf("got %v", err)
			}
			if complete {
				d.run(t, "", "restore "+location+" --dry-run")
			}
		})
	}
}

func TestLakeRightsOfTheArchive(t *testing.T) {
	s3 := lake.StartMinIO(t, "backups")
	policy, rights := documentedPolicy(t, "operate/backup.md") // the section on the archive refers to it
	for i, right := range append(rights, "nothing") {
		t.Run("without "+right, func(t *testing.T) {
			location := fmt.Sprint("s3://backups/shardstream/", i)
			d := startKeyedDev(t, s3, without(policy, right), "--archive", location, "--archive-after", "1s")
			d.run(t, strings.Repeat(pack.Noise(500_000)+"\n", 18), "put s --batch 1") // a whole chunk
			proctest.Eventually(t, func() error {
				out, _ := d.try(t, "", "cluster status")
				switch right {
				case "nothing":
					if out, _ = d.try(t, "", "archive check --read"); regexp.MustCompile(`has [1-9].* no record is lost`).MatchString(out) {
						return nil
					}
				case "s3:DeleteObject": // nothing has expired, so only the log shows it
					d.run(t, pack.Noise(900_000)+"\n", "put s")
					out = d.Output()
				}
				if !strings.Contains(out, "need "+right) {
					return fmt.Errorf("got %s", out)
				}
				return nil
			})
		})
	}
}
