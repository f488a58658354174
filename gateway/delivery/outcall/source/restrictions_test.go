package source

import (
	"fmt"
	"net/http"
	"testing"

	"shardstream/admin/mirrorcheck/definition"
)

func TestOnlyAWorkingSourceHidesItsRestrictions_M14(t *testing.T) {
	const arn = "arn:aws:kinesis:eu-west-1:111122223333:stream/orders"
	for name, c := range map[string]struct {
		arn, code     string
		status        int
		isLost, hides bool
	}{
		"a missing permission":  {arn: arn, status: 400, code: "AccessDeniedException", hides: true},
		"no ARN":                {hides: true},
		"an emulator's refusal": {arn: arn, status: 400, code: "InvalidAction", hides: true},
		"not implemented":       {arn: arn, status: 501, code: "InternalFailure", hides: true},
		"no policy field":       {arn: arn, status: 200, hides: true},
		"a server error":        {arn: arn, status: 500, code: "InternalFailure"},
		"an updating stream":    {arn: arn, status: 400, code: "ResourceInUseException"},
		"a deleted stream":      {arn: arn, status: 400, code: "ResourceNotFoundException", isLost: true},
		"a lost site's proxy":   {arn: arn, status: 404, isLost: true},
	} {
		from := serve(t, func(w http.ResponseWriter, op string, _ map[string]any) {
			if op == "DescribeStreamSummary" && !c.isLost {
				fmt.Fprint(w, `{"StreamDescriptionSummary":{"StreamCreationTimestamp":1,"RetentionPeriodHours":24}}`)
				return
			}
			w.WriteHeader(c.status)
			fmt.Fprintf(w, `{"__type":%q}`, c.code)
		})
		_, err := from.Restrictions(t.Context(), Summary{ARN: c.arn}, definition.Set{})
		if err == nil || HidesRestrictions(err) != c.hides {
			t.Errorf("%s: got %v, and HidesRestrictions must be %v", name, err, c.hides)
		}
	}
}
