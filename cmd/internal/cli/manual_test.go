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
	root := kong.Must(&commands).Model.Node
	markdown, roff := markdownPage(root), manPage(root, BuildInfo{})
	for _, c := range []struct {
		page, want string
		times      int
	}{
		{markdown, "| `--odd ODD` " + `| .so \*x\* \<y\> \[z\](u) \\fB 'é' \_v\_ A_B Default: a\|b. |`, 2},
		{roff, "\n" + `\&.so *x* <y> [z](u) \efB \(aq\[u00E9]\(aq`, 2},
		{roff, "One\n\\&.two\n.PP\n\\&Examples:\n.nf\n" + `  a \-\-b \(aqc\(aq \e` + "\n.fi\n.nf\n  .d\n.fi\n", 2},
	} {
		if strings.Count(c.page, c.want) != c.times {
			t.Errorf("want %q %d times in:\n%s", c.want, c.times, c.page)
		}
	}
}
