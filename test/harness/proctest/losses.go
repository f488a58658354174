package proctest

import "regexp"

var overrideAdvice = regexp.MustCompile(`To proceed anyway, add (--accept-loss [a-z0-9,]+)`)

// LossOverride returns the flag that a command's error names to accept its losses, or "" if the error is of another kind.
func LossOverride(stderr string) string {
	if match := overrideAdvice.FindStringSubmatch(stderr); match != nil {
		return match[1]
	}
	return ""
}
