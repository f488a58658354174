package report

import "testing"

func TestTableShowsMeansAndRatios(t *testing.T) {
	table := NewTable("puts", "ours", "theirs")
	table.Add("records/s", "theirs", 1000)
	table.Add("records/s", "ours", 2000)
	table.Add("leaders", "ours", 1)
	table.Add("records/s", "theirs", 3000)
	table.Add("records/s", "ours", 6000)

	want := `| puts | ours | theirs |
| --- | ---: | ---: |
| records/s | 4,000 ± 2,000 | 2,000 ± 1,000 |
| leaders | 1.00 | - |

| ours, divided by | theirs |
| --- | ---: |
| records/s | 2.00 ± 0.00 |
| leaders | - |

`
	if got := table.String() + table.Ratios("ours"); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
