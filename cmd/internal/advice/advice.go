// Package advice adds connection flags to the commands that messages suggest, so that a pasted command reaches the
// cluster that the message is about.
//
// It works on plain text, because much advice comes from servers, which do not know how a user reaches them.
// cmd/README.md has the rules for writing advice.
package advice

import (
	"slices"
	"strings"
	"unicode"

	"shardstream/internal/lazy"
)

// These placeholders replace an unknown address. They are invalid values, so a command fails until the user replaces them.
const (
	UnknownEndpoint = "GATEWAY_URL"
	UnknownBroker   = "HOST:PORT"
)

// Target has the values of the flags that lead to one cluster. An empty value needs no flag.
type Target struct {
	Profile          string
	Endpoint, Region string
	Broker, Certs    string
	CADir            string // for the certs commands
	PrefersBrokers   bool   // for the commands that can use a gateway or the brokers
}

const (
	// These are parts of patterns: a shell's quoted strings, and the characters that end an unquoted word. A single-quoted
	// string may continue after a quote that is written as '\'' or as '"'"'.
	doubleQuoted = `"(?:[^"\\\n]|\\.)*"`
	singleQuoted = `'[^']*'(?:(?:\\'|"'")'[^']*')*`
	delimiters   = `\s'";()&|<>#` + "`"
)

var (
	// commandStart matches the program's name at the start of a word. It also matches double-quoted text, which is how messages
	// quote users, so that apply can skip that text.
	commandStart = lazy.Regexp(`\B` + doubleQuoted + "\\B|(?:^|[\\s'`(])shardstream\\b")
	// nextWord matches a space and one argument: a quoted string, perhaps after "--flag=", or an unquoted word. A comma or a
	// colon at the end of an unquoted word belongs to the sentence, and so ends the command.
	nextWord     = lazy.Regexp(`^ ((?:[\w-]+=)?(?:` + singleQuoted + `|` + doubleQuoted + `)|[^` + delimiters + `]*[^,:` + delimiters + `])`)
	nextSentence = lazy.Regexp(`^\. [A-Z]`)
	plainWord    = lazy.Regexp(`^[\w@%+:,./-]+$`)
)

// Apply returns a message in which each suggested command has the target's flags. A second call changes nothing.
func (t Target) Apply(message string) string {
	own, quoted, quotesSource := strings.Cut(message, sourceQuote)
	if !quotesSource {
		return t.apply(message)
	}
	quoted, rest, hasMoreLines := strings.Cut(quoted, "\n")
	message = t.apply(own) + sourceQuote + Target{Endpoint: "SOURCE_URL", Broker: "SOURCE_HOST:PORT"}.apply(quoted)
	if hasMoreLines {
		message += "\n" + t.Apply(rest)
	}
	return message
}

// sourceQuote precedes an error of a mirror's source. The advice in the rest of the line is for that cluster.
const sourceQuote = "(the source says: "

func (t Target) apply(message string) string {
	var out strings.Builder
	for {
		match := commandStart().FindStringIndex(message)
		if match == nil {
			return out.String() + message
		}
		first, end := message[match[0]], match[1]
		out.WriteString(message[:end])
		message = message[end:]
		if first == '"' {
			continue
		}
		words, rest := splitCommand(message)
		isLogPrefix := (first == 's' || first == '\n') && strings.HasPrefix(rest, ":") // as in "shardstream tail: ..."
		if !isLogPrefix {
			words = t.addFlags(words)
		}
		for _, word := range words {
			out.WriteString(" " + word)
		}
		message = rest
	}
}

// splitCommand returns the words after the program's name, with their quotes, and the text after the command.
func splitCommand(text string) (words []string, rest string) {
	for {
		match := nextWord().FindStringSubmatch(text)
		if match == nil {
			return words, text
		}
		word, end := match[1], len(match[0])
		if nextSentence().MatchString(text[end-1:]) {
			return append(words, strings.TrimSuffix(word, ".")), text[end-1:]
		}
		words, text = append(words, word), text[end:]
	}
}

// addFlags inserts the target's flags into a command's arguments, before any "--". It keeps the flags that the command has, and
// adds none if the command names its own endpoint or profile.
func (t Target) addFlags(words []string) []string {
	end := slices.Index(words, "--")
	if end < 0 {
		end = len(words)
	}
	has := func(flag string) bool {
		return slices.ContainsFunc(words[:end], func(w string) bool { return w == flag || strings.HasPrefix(w, flag+"=") })
	}
	route := RouteOf(words)
	usesCA := len(words) > 0 && words[0] == "certs"
	needsNoFlags := route == Local && !usesCA
	if needsNoFlags || has("--help") || has("--endpoint") || has("--profile") {
		return words
	}
	var flags []string
	add := func(flag, value string) {
		switch {
		case value == "" || has(flag):
		case strings.HasPrefix(value, "-"):
			flags = append(flags, flag+"="+Quote(value))
		default:
			flags = append(flags, flag, Quote(value))
		}
	}
	if usesCA {
		add("--dir", t.CADir)
		return slices.Insert(words, end, flags...)
	}
	add("--profile", t.Profile)
	if route == Brokers || (route == Either && t.PrefersBrokers) || has("--broker") {
		add("--broker", t.Broker)
		add("--certs", t.Certs)
	} else {
		add("--endpoint", withoutSecret(t.Endpoint))
		add("--region", t.Region)
	}
	return slices.Insert(words, end, flags...)
}

// withoutSecret replaces a URL that may have a password or a token.
func withoutSecret(endpoint string) string {
	if strings.ContainsAny(endpoint, "@?#") {
		return UnknownEndpoint
	}
	return endpoint
}

// Quote quotes a word for a POSIX shell. It prefers double quotes, because many messages have their command in single quotes.
func Quote(word string) string {
	switch {
	case plainWord().MatchString(word):
		return word
	case !strings.ContainsAny(word, "\"$`\\!") && !strings.ContainsFunc(word, unicode.IsControl):
		return `"` + word + `"`
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
