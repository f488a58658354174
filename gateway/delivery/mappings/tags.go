package mappings

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/kinesis"
)

const maxTags = 50

// mappingARN has the groups account and id.
var mappingARN = regexp.MustCompile(`^arn:aws[-a-z]*:lambda:[-a-z0-9]+:(\d{12}):` + arnPrefix + `(.+)$`)

// findTagged returns the mapping whose ARN is in the path.
func (c call) findTagged() (found, *kinesis.Error) {
	if parts := mappingARN.FindStringSubmatch(c.target); parts != nil {
		account, id := parts[1], parts[2]
		f, failure := c.find(id)
		isMissing := failure == errNoMapping || (failure == nil && account != f.view.Cluster.AccountId)
		if !isMissing {
			return f, failure
		}
	}
	return found{}, &kinesis.Error{Status: http.StatusNotFound, Code: codeNotFound, Message: fmt.Sprintf("Event source mapping not found: %.300s", c.target)}
}

func checkTags(tags map[string]string) *kinesis.Error {
	if len(tags) > maxTags {
		return invalid("Number of tags exceeds resource tag limit.")
	}
	for key, value := range tags {
		if key == "" || utf8.RuneCountInString(key) > 128 || utf8.RuneCountInString(value) > 256 || strings.HasPrefix(key, "aws:") {
			return invalid("A tag needs a key of 1 to 128 characters that does not begin with aws:, and a value of at most 256.")
		}
	}
	return nil
}

type tagList struct{ Tags map[string]string }

func listTags(c call) (any, *kinesis.Error) {
	f, failure := c.findTagged()
	out := tagList{map[string]string{}}
	maps.Copy(out.Tags, f.GetTags())
	return out, failure
}

func tag(c call) (any, *kinesis.Error) {
	in, failure := decode[tagList](c.Body)
	if failure != nil {
		return nil, failure
	}
	return nil, c.changeTags(func(tags map[string]string) { maps.Copy(tags, in.Tags) })
}

func untag(c call) (any, *kinesis.Error) {
	query, _ := url.ParseQuery(c.Query) // on error, query still has the valid parameters
	return nil, c.changeTags(func(tags map[string]string) {
		for _, key := range query["tagKeys"] {
			delete(tags, key)
		}
	})
}

// changeTags tries again if another call has changed the mapping. The call's deadline ends that.
func (c call) changeTags(change func(map[string]string)) *kinesis.Error {
	for {
		f, failure := c.findTagged()
		if failure != nil {
			return failure
		}
		f.Mapping = proto.CloneOf(f.Mapping)
		if f.Tags == nil {
			f.Tags = make(map[string]string)
		}
		change(f.Tags)
		if failure = checkTags(f.Tags); failure == nil {
			failure = c.put(f)
		}
		if failure != errChanging {
			return failure
		}
	}
}
