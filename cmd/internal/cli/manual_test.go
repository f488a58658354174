package cli

import (
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

type markupCmd struct {
	Odd string `default:"a|b" help:".so *x* <y> [z](u) \\fB 'é' _v_ A_B"`
}

func (markupCmd) Help() string { return "One\n.two\n\nExamples:\n  a --b 'c' \\\n  .d" }

func TestManualKeepsTextAsText(t *testing.T) {
	var commands struct {
		One markupCmd `cmd:""`
		Two markupCmd `cmd:""`
	}
	m := newManual(kong.Must(&commands).Model.Node)
	roff := m.roff(BuildInfo{})
	for _, c := range []struct {
		page, want string
		times      int
	}{
		{m.markdown(), `| .so \*x\* \<y\> \[z\](u) \\fB 'é' \_v\_ A_B Default: a\|b. |`, 1},
		{m.markdown(), "| **Flags of** | **`one`, `two`** |\n| `--odd ODD` |", 1},
		{roff, "\n" + `\&.so *x* <y> [z](u) \efB \(aq\[u00E9]\(aq`, 1},
		{roff, "One .two\n.PP\nExamples:\n.nf\n" + `  a \-\-b \(aqc\(aq \e` + "\n  .d\n.fi\n", 2},
	} {
		if strings.Count(c.page, c.want) != c.times {
			t.Errorf("want %q %d times in:\n%s", c.want, c.times, c.page)
		}
	}
}
