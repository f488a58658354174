package rpc

import (
	"errors"
	"testing"

	"shardstream/stream"
)

func TestEveryKindHasAStatus(t *testing.T) {
	for _, k := range stream.Kinds() {
		if _, ok := codeOf[k]; !ok {
			t.Errorf("kind %v has no gRPC code", k)
		}
	}
	if ToStatus(nil) != nil {
		t.Error("nil became a status")
	}
	if err := ToStatus(errors.New("x")); err == nil {
		t.Error("an error became nil")
	}
}
