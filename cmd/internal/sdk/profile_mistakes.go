package sdk

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/aws/aws-sdk-go-v2/config"

	"shardstream/internal/typo"
	"shardstream/internal/values"
)

// The SDK skips whatever it can't read in a config file. This file distinguishes a profile without an address from a
// profile whose address the SDK has skipped. Its errors quote no values, which may be secrets.

// findMistake returns why a profile lacks a service's setting, or nil if it has the setting or does not try to set it.
func findMistake(file string, shared config.SharedConfig, service, setting string) error {
	name, services := shared.ServicesSectionName, shared.Services.ServiceValues
	switch {
	case services[service][setting] != "", name == "" && shared.BaseEndpoint != "":
		return nil
	case name == "":
		return findSkippedLine(file, shared.Profile)
	case len(services) == 0:
		return fmt.Errorf("%s has no section [services %s], or that section is empty", file, strings.Split(name, "\n")[0])
	}
	for _, key := range slices.Sorted(maps.Keys(services)) {
		hasOnlyCerts := len(services[key]) == 1 && services[key]["certs"] != ""
		if resembles(key, service) && !hasOnlyCerts || resembles(key, setting) {
			return fmt.Errorf("section [services %s] of %s needs the line '%s =', and below it the indented line '%s = ADDRESS'",
				name, file, service, setting)
		}
	}
	return nil
}

// findSkippedLine looks for an address in a profile in which the SDK has found none.
func findSkippedLine(file, profile string) error {
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the profile is in the credentials file
	} else if err != nil {
		return err
	}
	header := "[profile " + profile + "]"
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(values.TextOf(content))), "\n")
	hasHeader := slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), header) })
	var inProfile, inOtherService bool
	for i, line := range lines {
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}
		trimmed := strings.TrimSpace(line)
		key, _, isSetting := strings.Cut(trimmed, "=")
		switch {
		case trimmed == "":
		case !isSetting && strings.ContainsAny(trimmed, "[]"):
			kind, hasName := strings.CutSuffix(letters(trimmed), letters(profile))
			inProfile = trimmed == header || !hasHeader && hasName && (kind == "" || resembles(kind, "profile"))
			inOtherService = false
		case !inProfile, inOtherService && unicode.IsSpace(rune(line[0])):
		case isAddressKey(key):
			return fmt.Errorf("line %d of %s has no effect: write 'endpoint_url = URL' or 'services = NAME', "+
				"without indentation, below the header %s", i+1, file, header)
		default:
			inOtherService = strings.HasSuffix(trimmed, "=") && !resembles(key, "kinesis")
		}
	}
	if hasHeader && hasUnusedServices(lines, profile) {
		return fmt.Errorf("section [services %s] of %s has no effect: add 'services = %[1]s' below the header %[3]s", profile, file, header)
	}
	return nil
}

// hasUnusedServices reports whether a services section has this name, and no profile refers to it.
func hasUnusedServices(lines []string, name string) bool {
	isReference := func(line string) bool {
		return strings.Contains(line, "=") && strings.HasPrefix(letters(line), letters("services"+name))
	}
	return slices.Contains(lines, "[services "+name+"]") && !slices.ContainsFunc(lines, isReference)
}

func isAddressKey(key string) bool {
	plain := letters(key)
	return plain == "endpoint" || strings.Contains(plain, "endpointurl") && !strings.HasPrefix(plain, "ignore") ||
		strings.HasPrefix(plain, "services") || resembles(key, "endpoint_url") || resembles(key, "services")
}

func resembles(a, b string) bool { return typo.Between(letters(a), letters(b)) }

// letters returns the letters and digits of s, in lower case.
func letters(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, s)
}
