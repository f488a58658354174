package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// checkImage checks the parts of the Dockerfile that depend on other files.
func checkImage(t *testing.T, text string) (problems []string) {
	t.Helper()
	bad := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	if m := regexp.MustCompile(`(?m)^toolchain go(\S+)`).FindStringSubmatch(read(t, "go.mod")); m == nil || !strings.Contains(text, "golang:"+m[1]+" ") {
		bad("is not built with the Go of go.mod")
	}
	for _, m := range regexp.MustCompile(`\./((?:cmd|deploy)/\S+)`).FindAllStringSubmatch(text, -1) {
		if _, err := os.Stat(filepath.Join(root, m[1])); err != nil {
			bad("builds what is not there: %v", err)
		}
	}
	if builds := strings.Count(text, "go build "); builds == 0 || builds != strings.Count(text, "CGO_ENABLED=0 ") {
		bad("builds with cgo what must run in an empty image")
	}
	if !strings.Contains(read(t, "cmd/shardstream/version.go"), "\nvar version ") || !strings.Contains(text, "-X main.version=$VERSION") {
		bad("the build does not set the version")
	}
	_, last, found := strings.Cut(text, "\nFROM scratch\n")
	if !found {
		return append(problems, "the last stage is not an empty image")
	}
	if !regexp.MustCompile(`(?m)^USER [1-9]\d*:[1-9]\d*$`).MatchString(last) {
		bad("runs as root, or as a name")
	}
	variable := regexp.MustCompile(`(?m)^ENV (SHARDSTREAM_\w+)=(\S+)$`).FindStringSubmatch(last)
	volume := regexp.MustCompile(`(?m)^VOLUME (\S+)$`).FindStringSubmatch(last)
	switch {
	case variable == nil || volume == nil:
		bad("has no data directory in a volume")
	default:
		for _, c := range []string{"broker", "dev"} {
			if _, ok := flagsOf(t, c)[settingFlag(variable[1])]; !ok || settingFlag(variable[1]) != "data-dir" {
				bad("%s is not the data directory of 'shardstream %s'", variable[1], c)
			}
		}
		if !strings.HasPrefix(variable[2], volume[1]+"/") {
			bad("the data directory %s is not below the volume %s", variable[2], volume[1])
		}
	}
	var want []string
	for name, flags := range listens {
		for _, flag := range flags {
			want = append(want, command{name: name}.port(t, flag))
		}
	}
	for _, p := range want {
		if !regexp.MustCompile(`(?m)^EXPOSE .*\b` + p + `\b`).MatchString(last) {
			bad("does not expose %s", p)
		}
	}
	var args []string
	_, line, _ := strings.Cut(last, "\nCMD ")
	if err := json.Unmarshal([]byte(line), &args); err != nil {
		return append(problems, "CMD: "+err.Error())
	}
	cmd, err := commandOf(args)
	if err != nil {
		bad("%v", err)
	}
	for _, m := range regexp.MustCompile(`(SHARDSTREAM_\w+)=(\S+)`).FindAllStringSubmatch(last, -1) {
		cmd.setDefault(settingFlag(m[1]), m[2])
	}
	return slices.Concat(problems, cmd.unknownFlags(t), cmd.unprotected())
}

func TestImage(t *testing.T) {
	breakIt(t, read(t, "deploy/Dockerfile"), func(text string) []string { return checkImage(t, text) }, []mistake{
		{"another version of Go", "golang:1.", "golang:0.", "the Go of go.mod"},
		{"a package that does not exist", "./cmd/shardstream", "./cmd/shardstreamd", "is not there"},
		{"with cgo", "CGO_ENABLED=0 ", "", "cgo"},
		{"root", "USER 65532:65532", "USER root", "runs as root"},
		{"data outside of the volume", "VOLUME /var/lib/shardstream", "VOLUME /data", "not below the volume"},
		{"no signatures", "--auth=sigv4", "--auth=none", "want --auth=sigv4"},
		{"insecure for all commands", "\nVOLUME", "\nENV SHARDSTREAM_INSECURE=true\nVOLUME", "--insecure weakens"},
		{"a missing port", "7071 ", "", "does not expose 7071"},
	})
	// The build must not need files that Docker ignores.
	ignored := strings.Fields(read(t, "deploy/Dockerfile.dockerignore"))
	if !slices.Contains(ignored, "**/certs") {
		t.Error("the build would copy the secrets of setup.sh")
	}
	for _, needed := range []string{"cmd", "deploy", "proto", "tools", "LICENSE", "go.sum", "go.mod", "stream"} {
		if slices.Contains(ignored, needed) {
			t.Errorf("the build needs %s, but Dockerfile.dockerignore excludes it", needed)
		}
	}
}
