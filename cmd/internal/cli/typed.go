package cli

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/internal/values"
)

// Flags accept more forms than the parser kong knows, such as sizes with units. This file wraps the decoders of kong, which
// calls them mappers. A value can come from a flag, an environment variable or a key of the configuration file.

// wrapMappers makes kong pass all flags, variables and keys through convert.
func wrapMappers(k *kong.Kong) error {
	return kong.Visit(k.Model, func(n kong.Visitable, next kong.Next) error {
		if v, ok := n.(*kong.Value); ok {
			wrapMapper(v)
		}
		return next(nil)
	})
}

func wrapMapper(v *kong.Value) {
	_, hasOwnMapper := v.Target.Addr().Interface().(kong.MapperValue)
	isArgumentList := v.Flag == nil && v.IsSlice()
	if hasOwnMapper || v.IsMap() || v.IsCounter() || isArgumentList {
		return
	}
	v.Mapper = &typedMapper{plain: v.Mapper, isBool: v.IsBool()}
	if v.Tag.PlaceHolder == "BYTES" {
		if n, err := values.Size(v.Default); err == nil {
			v.Help = strings.ReplaceAll(v.Help, "${default}", values.FormatSize(n))
		}
	}
}

// typedMapper converts a value to the form that kong's own mapper takes. kong also decodes values that a flag then overrides,
// and an invalid one of those must not fail the command. So typedMapper only collects its errors and warnings, by the value's
// origin. checkTypedValues later reports those of the value that counts.
type typedMapper struct {
	plain  kong.Mapper
	isBool bool

	given   remarks // about the command line or the file
	ambient remarks // about the variable or the default

	// postponed is the error of AWS's variable for the endpoint. The variable may be meant for other
	// programs, so it fails only a command that calls this endpoint.
	postponed error
}

// remarks are lines that start with the flag and its value.
type remarks struct {
	errors, warnings []string
	hasValue         bool // at least one word was valid
}

func (m *typedMapper) IsBool() bool { return m.isBool }

func (m *typedMapper) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	v, token := ctx.Value, ctx.Scan.Peek()
	r := &m.given
	if target.Addr().Equal(v.Target.Addr()) { // kong decodes defaults and environment variables directly into the field
		r = &m.ambient
	}
	text, isText := token.Value.(string)
	isNegative := isText && len(text) > 1 && text[0] == '-' && text[1] >= '0' && text[1] <= '9' // as in --from -10m
	switch {
	case m.isBool && token.Type != kong.FlagValueToken:
		return m.plain.Decode(ctx, target)
	case token.IsEOL():
		return errors.New("the value is missing")
	case !token.IsValue() && !isNegative:
		return fmt.Errorf("the value is missing; if it is %s, write %s=%[1]s", token, v.ShortSummary())
	}
	ctx.Scan.Pop()
	words, isList := token.Value.([]any)
	switch {
	case isList && !v.IsSlice():
		r.errors = append(r.errors, v.ShortSummary()+": want one value, not a list")
		return nil
	case isText && v.IsSlice():
		for _, word := range kong.SplitEscaped(text, v.Tag.Sep) {
			words = append(words, word)
		}
	case !isList:
		words = []any{token.Value}
	}
	for _, word := range words {
		m.decodeWord(ctx, target, fmt.Sprint(word), r)
	}
	return nil
}

func (m *typedMapper) decodeWord(ctx *kong.DecodeContext, target reflect.Value, word string, r *remarks) {
	v := ctx.Value
	plain, warning, err := convert(v, word)
	if err == nil {
		if v.IsSlice() && v.Tag.Sep != -1 {
			plain = kong.JoinEscaped([]string{plain}, v.Tag.Sep)
		}
		err = m.plain.Decode(ctx.WithScanner(kong.ScanAsType(kong.FlagValueToken, plain)), target)
	}
	if err == nil && word != "" {
		r.hasValue = true
	}
	if err != nil {
		r.errors = append(r.errors, fmt.Sprintf("%s %s: %v", v.ShortSummary(), showValue(v, word), err))
	} else if warning != "" {
		r.warnings = append(r.warnings, fmt.Sprintf("%s %s: %s", v.ShortSummary(), showValue(v, word), warning))
	}
}

// showValue returns a value for a message of one line, without the parts of a URL that may hold a secret.
func showValue(v *kong.Value, word string) string {
	if v.Tag.PlaceHolder == "URL" && strings.ContainsAny(word, "@?") {
		return "..."
	}
	if quoted := strconv.Quote(word); word == "" || strings.ContainsAny(quoted, `\ `) {
		return quoted
	}
	return word
}

// checkTypedValues returns the first error, and logs the warnings, of the values that the command gets.
func (p *Parser) checkTypedValues(ctx *kong.Context, part *kong.Path) error {
	if part.App == nil { // kong calls this hook for each part of the command line
		return nil
	}
	var warnings []error
	for _, at := range ctx.Path {
		if at.Node() == nil {
			continue
		}
		for _, v := range at.Node().Values() {
			m, ok := v.Mapper.(*typedMapper)
			if !ok {
				continue
			}
			r := m.ambient
			if v.Flag == nil || slices.ContainsFunc(ctx.Path, func(given *kong.Path) bool { return given.Flag == v.Flag }) {
				r = m.given
			}
			if v.IsSlice() && v.Tag.PlaceHolder == "HOST:PORT" && r.hasValue { // one address that answers is enough
				for _, problem := range r.errors {
					r.warnings = append(r.warnings, problem+"; this address is skipped")
				}
			} else if len(r.errors) > 0 && v.Flag != nil && strings.HasPrefix(OriginOf(ctx, v.Name).Variable, "AWS_ENDPOINT_URL") {
				m.postponed = errors.New(r.errors[0])
			} else if len(r.errors) > 0 {
				return p.file.addOrigin(ctx, errors.New(r.errors[0]))
			}
			for _, warning := range r.warnings {
				warnings = append(warnings, p.file.addOrigin(ctx, errors.New(warning)))
			}
		}
	}
	for _, warning := range warnings {
		NewLogger(ctx.Stderr, io.Discard, rootFlag(ctx, "log-format"), rootFlag(ctx, "log-level")).Warn(warning.Error())
	}
	return nil
}

// PostponedError returns the usage error that checkTypedValues has postponed, or nil.
func PostponedError(ctx *kong.Context) error {
	for _, f := range ctx.Flags() {
		if m, ok := f.Mapper.(*typedMapper); ok && m.postponed != nil {
			return usageError{m.postponed}
		}
	}
	return nil
}
