// Package redact decides what a restricted caller sees of a mirror's status. A restricted caller may describe the mirror, but
// must not learn about the rest of the cluster.
//
// An error from the brokers can name nodes, or the streams of other tenants. So the text of an error is redacted unless it is
// marked as public, and a forgotten mark only hides too much.
package redact

import (
	"errors"
	"fmt"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

const (
	// placeholder stands for the redacted part of an error.
	placeholder = "an operator can see the reason"
	// inCluster precedes the part of an error that comes from the brokers.
	inCluster = " in this cluster: "
)

// publicError is an error with a text that every caller who may describe the mirror may see.
type publicError interface {
	error
	PublicText() string
}

type markedError struct {
	error
	publicText string
}

func (e markedError) PublicText() string { return e.publicText }
func (e markedError) Unwrap() error      { return e.error }

// Public marks an error whose whole text is safe for a restricted caller. It returns nil for nil.
func Public(err error) error {
	if err == nil {
		return nil
	}
	return markedError{err, err.Error()}
}

// InCluster returns the error of a step that has failed at the brokers, such as "cannot read it".
// The step is public, and the cause is redacted.
func InCluster(step string, cause error) error {
	return markedError{fmt.Errorf("%s%s%w", step, inCluster, cause), step + inCluster + placeholder}
}

// PublicText returns what a restricted caller sees of an error. The outermost mark decides, and text that was added
// around the marked error is dropped. An error type can mark itself with a method PublicText() string.
func PublicText(err error) string {
	if marked, ok := errors.AsType[publicError](err); ok {
		return marked.PublicText()
	}
	return placeholder
}

// IsMarked reports whether an error has a public text.
func IsMarked(err error) bool {
	_, ok := errors.AsType[publicError](err)
	return ok
}

// Status changes a status in place into what a restricted caller may see.
func Status(s *pb.MirrorStatus) {
	s.Gateway = "a gateway"
	redactError(s.Error)
	redactError(s.Inventory.GetError())
	redactError(s.Coverage.GetError())
	for _, table := range s.Tables {
		redactError(table.Error)
	}
}

func redactError(e *pb.MirrorError) {
	if e == nil {
		return
	}
	if e.PublicText == "" {
		e.PublicText = publicTextFromOlderGateway(e.Text)
	}
	e.Text = e.PublicText
}

// publicTextFromOlderGateway redacts an error that a gateway of 1.1.0 has saved, which has no public text.
// In such a text, only the part after inCluster counts as coming from the brokers.
func publicTextFromOlderGateway(text string) string {
	if step, _, found := strings.Cut(text, inCluster); found {
		return step + inCluster + placeholder
	}
	return text
}
