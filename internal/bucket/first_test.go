package bucket

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
)

func TestListFirstAsksForFewKeys(t *testing.T) {
	for _, beginsEmpty := range []bool{false, true} {
		var asked []string
		b := openAt(t, S3Config{}, "", func(w http.ResponseWriter, r *http.Request) {
			asked = append(asked, r.URL.Query().Get("max-keys"))
			page := "<Contents><Key>d/a</Key></Contents>"
			if beginsEmpty && r.URL.Query().Get("continuation-token") == "" {
				page = "<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>"
			}
			fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", page)
		})
		keys, err := ListFirst(t.Context(), b.(Bucket), "d/", 7)
		if err != nil || !slices.Equal(keys, []string{"d/a"}) || asked[0] != "7" || !beginsEmpty && len(asked) > 1 {
			t.Errorf("got %v and %v after calls for %v keys", keys, err, asked)
		}
	}
}
