package console

import (
	"strings"
	"testing"

	"shardstream/gateway/access/permission"
)

func TestEveryRouteNamesItsActionsAndResource(t *testing.T) {
	scopes := map[resource]permission.Scope{
		theCaller: permission.OnCaller, theCluster: permission.OnCluster, theStream: permission.OnStream,
		eachItem: ^(permission.OnCaller | permission.OnCluster),
	}
	for _, r := range new(Console).routes() {
		if len(r.needs.actions) == 0 {
			t.Errorf("%s names no action: set its needs", r.pattern)
		}
		for _, op := range r.needs.actions {
			if permission.ScopeOf(op)&scopes[r.needs.on] == 0 {
				t.Errorf("%s: %s is no action on its resource", r.pattern, op)
			}
		}
		if inPath := strings.Contains(r.pattern, "{stream}"); r.needs.on == theStream && !inPath || r.needs.on == eachItem && inPath {
			t.Errorf("%s: the resource does not fit the path", r.pattern)
		}
	}
	if (need{}).check(nil, "") == nil {
		t.Error("a route without needs admits callers")
	}
}
