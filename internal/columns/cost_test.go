package columns

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

// listOf joins n texts. format gets the number of each.
func listOf(n int, format string) string {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = strings.ReplaceAll(format, "%d", fmt.Sprint(i))
	}
	return strings.Join(texts, ",")
}

func allocatedBy(t *testing.T, schema string) uint64 {
	t.Helper()
	return testkit.Allocated(func() {
		_, err := Compile(schema, "at")
		testkit.Must(t, err)
	})
}

// TestSharedDefinitionIsCompiledOnce uses a large definition for 10 and for 100 fields.
func TestSharedDefinitionIsCompiledOnce(t *testing.T) {
	enum := `{"enum":[` + listOf(3000, `"v%d"`) + `]}`
	const direct = `{"$ref":"#/d"}`
	for name, c := range map[string]struct{ definitions, use string }{
		"enum":               {`"d":` + enum, direct},
		"enum in a struct":   {`"d":{"properties":{"e":` + enum + `}}`, direct},
		"enum in a list":     {`"d":{"type":"array","items":` + enum + `}`, direct},
		"enum in a map":      {`"d":{"type":"object","additionalProperties":` + enum + `}`, direct},
		"enum in allOf":      {`"d":{"allOf":[` + enum + `]}`, `{"anyOf":[{"type":"null"},` + direct + `]}`},
		"many choices":       {`"d":{"oneOf":[{},` + listOf(2000, `{"type":"null"}`) + `]}`, direct},
		"many types":         {`"d":{"type":["string",` + listOf(3000, `"null"`) + `]}`, direct},
		"many required":      {`"d":{"properties":{"s":{"properties":{"a":{}},"required":[` + listOf(3000, `"r%d"`) + `]}}}`, direct},
		"an alias for each":  {`"d":` + enum + "," + listOf(100, `"a%d":`+direct), `{"$ref":"#/a%d"}`},
		"a target for each":  {`"d":` + enum + "," + listOf(100, `"a%d":{}`), `{"$ref":"#/a%d"}`},
		"a long description": {`"d":{"properties":{"a":{"description":"` + strings.Repeat("x", 100_000) + `"}}}`, direct},
	} {
		cost := func(fields int) uint64 {
			return allocatedBy(t, `{`+c.definitions+`,"properties":{"at":{"type":"string","format":"date-time"},`+listOf(fields, `"f%d":`+c.use)+`}}`)
		}
		// The factor 2 allows for the race detector, under which the JSON decoder's sync.Pool drops items at random.
		if few, many := cost(10), cost(100); many > 2*few+90*(8<<10) {
			t.Errorf("%s: %d bytes for 10 fields, and %d for 100", name, few, many)
		}
	}
}

func TestLongReferenceCostsItsLength(t *testing.T) {
	cost := func(steps int) uint64 {
		return allocatedBy(t, `{"d":`+strings.Repeat(`{"d":`, steps)+`{}`+strings.Repeat("}", steps)+
			`,"properties":{"at":{"type":"string","format":"date-time"},"x":{"$ref":"#`+strings.Repeat("/d", steps)+`"}}}`)
	}
	if short, long := cost(300), cost(3000); long > 20*short {
		t.Errorf("%d bytes for 300 steps, and %d for 3000", short, long)
	}
}
