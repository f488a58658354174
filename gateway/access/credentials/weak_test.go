package credentials

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestWeakness(t *testing.T) {
	for want, secrets := range map[string][]string{
		"is shorter than 20 characters": {"x", "q8Zr2LmP0vXc7TbN4sK"},
		"repeats a few characters":      {strings.Repeat("x", 40), strings.Repeat("test", 10)},
		"":                              {"q8Zr2LmP0vXc7TbN4sKd", "$q8Zr2L.P0v<c7TbN4s}d", newSecret()},
	} {
		for _, secret := range secrets {
			if got := weakness(secret); got != want {
				t.Errorf("%s: got %q, want %q", secret, got, want)
			}
		}
	}
}

func refusalOf(secret string) string {
	if _, err := Parse(fmt.Appendf(nil, "keys: [{access-key: k, secret-key: %q}]", secret)); err != nil {
		return err.Error()
	}
	return "accepted"
}

func TestKnownSecretsAreRefused(t *testing.T) {
	for want, secrets := range map[string][]string{
		"line 1: the secret of k is an unexpanded variable": {
			"${WEB_SECRET}", "prod-${WEB_SECRET}", "$AWS_SECRET_ACCESS_KEY", "$SECRET_2", "$web_secret", "$(openssl rand -base64 30)",
			"{{ .Values.adminSecret }}", "${{ secrets.WEB }}", "%WEB_SECRET%", "ENC[AES256_GCM,data:Tr7o,type:str]", "op://prod/web/key",
		},
		"line 1: the secret of k is a sample": {
			"5b0f...", "5b0f…", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", "<no value>", "change-me-before-production", "dev",
		},
		"accepted": {"$q8Zr2L.P0v<c7TbN4s}d", "$q8Zr2LmP0vXc7TbN4sKd", "development-7TbN4sKd", newSecret()},
	} {
		for _, secret := range secrets {
			if got := refusalOf(secret); !strings.Contains(got, want) {
				t.Errorf("%s: got %q, want %q", secret, got, want)
			}
		}
	}
}

func TestSecretsOfOurSamplesAreRefused(t *testing.T) {
	assignment := regexp.MustCompile(`(?:secret-key: |(?i:aws_secret_access_key)"?(?:=|: ))(?:"([^"\n]+)"|'([^'\n]+)'|([\w.]+))`)
	repository, found := os.DirFS("../../.."), 0
	check := func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			if err == nil && (e.Name() == "node_modules" || strings.HasPrefix(e.Name(), "test") || strings.HasPrefix(e.Name(), ".")) {
				return fs.SkipDir
			}
			return err
		}
		text, err := fs.ReadFile(repository, name)
		for _, match := range assignment.FindAllStringSubmatch(string(text), -1) {
			secret := strings.Join(match[1:], "")
			if found++; secret != "%s" && refusalOf(secret) == "accepted" {
				t.Errorf("%s has the secret %q, which a gateway accepts", name, secret)
			}
		}
		return err
	}
	for _, root := range []string{"README.md", "docs", "examples", "deploy"} {
		if err := fs.WalkDir(repository, root, check); err != nil {
			t.Fatal(err)
		}
	}
	if found < 10 {
		t.Errorf("found only %d secrets", found)
	}
}
