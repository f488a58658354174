package foreign

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"testing"
)

const mark = "salary-of-4711"

func TestNothingPrintsItByAccident(t *testing.T) {
	text := Quote(mark)
	wrapped := fmt.Errorf("failed: %w", text)
	for _, v := range []any{
		text, &text,
		[]Text{text},
		map[Text]Text{text: text},
		struct{ Public Text }{text},
		struct{ private Text }{text},
		Code(mark),
		wrapped, errors.Join(wrapped, text), Of(wrapped), OfCall(errors.New(mark)),
		struct{ private error }{OfCall(errors.New(mark))},
	} {
		var out strings.Builder
		for verb := range strings.FieldsSeq("%v %+v %#v %s %q %d %p %x") {
			fmt.Fprintf(&out, verb, v)
		}
		if err := json.NewEncoder(&out).Encode(v); err != nil {
			t.Error(err)
		}
		stderr := &slog.HandlerOptions{ReplaceAttr: RevealAttr}
		slog.New(slog.NewMultiHandler(slog.NewTextHandler(&out, stderr), slog.NewJSONHandler(&out, stderr))).Info("", "v", v)
		if got := out.String(); strings.Contains(got, mark) || strings.Contains(got, fmt.Sprintf("%x", mark)) {
			t.Errorf("%T shows the text: %s", v, got)
		}
	}
}

func TestReveal(t *testing.T) {
	two := fmt.Errorf("%w: %w, %w (cure)", Code("NoSuchKey"), Quote("a "+Withheld), Quote("b"))
	for _, c := range []struct {
		err        error
		safe, full string
	}{
		{Text{}, "", ""},
		{fmt.Errorf("x: %w", Of(two)), "x: NoSuchKey: [withheld], [withheld] (cure)", "x: NoSuchKey: a [withheld], b (cure)"},
		{errors.Join(errors.New(Withheld), Quote("b")), "[withheld]\n[withheld]", "[withheld]\nb"},
		{fmt.Errorf("x: %v", Quote("a")), "x: [withheld]", "x: [withheld]"},
		{fmt.Errorf("x: %w", OfCall(fs.ErrExist)), "x: [withheld]", "x: file already exists"},
		{OfCall(context.Canceled), "context canceled", "context canceled"},
	} {
		if c.err.Error() != c.safe || Reveal(c.err) != c.full {
			t.Errorf("got %q and %q, want %q and %q", c.err, Reveal(c.err), c.safe, c.full)
		}
	}
	if !errors.Is(OfCall(fs.ErrExist), fs.ErrExist) {
		t.Error("OfCall hides the error from errors.Is")
	}
}

func TestOnlyTheOperatorsHandlerReveals(t *testing.T) {
	var own, other strings.Builder
	slog.New(slog.NewMultiHandler(
		slog.NewTextHandler(&own, &slog.HandlerOptions{ReplaceAttr: RevealAttr}), slog.NewTextHandler(&other, nil), slog.NewJSONHandler(&other, nil),
	)).Warn("", "error", ForOperator(fmt.Errorf("failed: %w", Quote(mark))))
	if !strings.Contains(own.String(), "failed: "+mark) || strings.Count(other.String(), "failed: "+Withheld) != 2 {
		t.Errorf("the operator gets %s, and others get %s", &own, &other)
	}
}
