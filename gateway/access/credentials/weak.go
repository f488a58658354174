package credentials

import (
	"fmt"
	"slices"

	"shardstream/internal/lazy"
)

const (
	// One captured signature lets an attacker test guesses offline. 20 hexadecimal digits have 80 bits.
	minSecretLength       = 20
	minDistinctCharacters = 6
)

var (
	// variableForm matches what a shell, a template or a secret manager should have replaced.
	variableForm = lazy.Regexp(`\$\{[A-Za-z_][\w.:-]*\}|^(\$?\{\{.*\}\}|\$\{.*\}|\$\(.*\)|#\{.*\}#?|` +
		`\$[A-Z_][A-Z0-9_]*|\$[a-z]+(_[a-z0-9]+)*|\$env:\w+|%[A-Z_][A-Z0-9_]*%|@[A-Z_][A-Z0-9_]*@|__[A-Z][A-Z0-9_]*__|` +
		`ENC\[.*\]|(op|ref\+\w+)://.*|vault:.*#.*)$`)
	// sampleForm matches the secrets in Shardstream's manual and in AWS's, and the usual placeholders.
	sampleForm = lazy.Regexp(`(?i)^(dev|test|(the )?secret|<.*>)$|(\.\.\.|…)$|` +
		`example|placeholder|(change|replace)[-_ ]?(me|this|with)|your[-_ ]?(aws[-_ ]?)?secret`)
)

// checkSecret returns an error if anybody can know the key's secret.
func (c *Credential) checkSecret() error {
	switch {
	case variableForm().MatchString(c.Secret.Key):
		return missingf("line %d: the secret of %s is an unexpanded variable: render the file, or use secret-key-file",
			c.secretLine(), c.AccessKey)
	case sampleForm().MatchString(c.Secret.Key):
		return missingf("line %d: the secret of %s is a sample or a placeholder: generate one with 'openssl rand -hex 20'",
			c.secretLine(), c.AccessKey)
	}
	return nil
}

func (c *Credential) secretLine() int {
	if c.secretFile != "" {
		return c.place.LineOf("secret-key-file", "")
	}
	return c.place.LineOf("secret-key", "")
}

// weakness returns why a secret is easy to guess, or "".
func weakness(secret string) string {
	characters := []rune(secret)
	slices.Sort(characters)
	switch {
	case len(characters) < minSecretLength:
		return fmt.Sprintf("is shorter than %d characters", minSecretLength)
	case len(slices.Compact(characters)) < minDistinctCharacters:
		return "repeats a few characters"
	}
	return ""
}

func (s *Set) noteWeakSecret(c *Credential) {
	if why := weakness(c.Secret.Key); why != "" {
		s.WeakSecrets = append(s.WeakSecrets, fmt.Sprintf("line %d: the secret of %s %s", c.secretLine(), c.AccessKey, why))
	}
}
