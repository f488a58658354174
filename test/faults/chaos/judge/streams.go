package judge

import (
	"fmt"
	"time"

	"github.com/anishathalye/porcupine"
)

// StreamCall is an API call that creates, deletes or describes a stream.
type StreamCall int

const (
	CreateStream StreamCall = iota
	DeleteStream
	DescribeStream
)

// StreamAnswer is the answer to a StreamCall.
type StreamAnswer int

const (
	NoAnswer   StreamAnswer = iota // unknown: the call may have taken effect, or may do so later
	Done                           // the stream was created or deleted
	Exists                         // the stream exists or is being created
	Disappears                     // the stream is being deleted
	NotFound
)

// StreamOp is a call and its answer.
type StreamOp struct {
	Client           int
	Name             string
	Call             StreamCall
	Answer           StreamAnswer
	Called, Returned Time
}

// Linearizable names the check that CheckStreams makes: each call must appear to take effect at a
// single moment between its start and its answer.
const Linearizable = "linearizable"

type nameState int

const (
	absent nameState = iota
	present
	disappearing // becomes absent at some later time
)

var namesModel = porcupine.NondeterministicModel{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byName := make(map[string][]porcupine.Operation)
		for _, o := range history {
			name := o.Input.(StreamOp).Name
			byName[name] = append(byName[name], o)
		}
		var parts [][]porcupine.Operation
		for _, part := range byName {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() []any { return []any{absent} },
	Step: func(state, input, _ any) []any {
		op := input.(StreamOp)
		from := []nameState{state.(nameState)}
		if from[0] == disappearing {
			from = append(from, absent)
		}
		var to []any
		for _, s := range from {
			to = append(to, step(s, op)...)
		}
		return to
	},
	Equal: func(a, b any) bool { return a == b },
	DescribeOperation: func(input, _ any) string {
		op := input.(StreamOp)
		return fmt.Sprintf("%s %s: %s", [...]string{"create", "delete", "describe"}[op.Call], op.Name,
			[...]string{"no answer", "done", "exists", "disappears", "not found"}[op.Answer])
	},
}

// step returns the states to which a call with its answer can lead.
func step(s nameState, op StreamOp) []any {
	after := s
	var answer StreamAnswer
	switch op.Call {
	case CreateStream:
		if answer = Exists; s == absent {
			answer, after = Done, present
		}
	case DeleteStream:
		if answer = NotFound; s != absent {
			answer, after = Done, disappearing
		}
	case DescribeStream:
		answer = [...]StreamAnswer{absent: NotFound, present: Exists, disappearing: Disappears}[s]
	}
	switch op.Answer {
	case answer:
		return []any{after}
	case NoAnswer:
		return []any{s, after}
	}
	return nil
}

// CheckStreams returns "" if the calls are linearizable, otherwise a description of the calls that
// are not. If the check takes longer than within, the result reports the timeout.
func CheckStreams(ops []StreamOp, within time.Duration) string {
	var last Time
	for _, op := range ops {
		last = max(last, op.Returned)
	}
	history := make([]porcupine.Operation, len(ops))
	for i, op := range ops {
		returned := op.Returned
		if op.Answer == NoAnswer { // the call may take effect at any later time
			returned = last + 1
		}
		history[i] = porcupine.Operation{ClientId: op.Client, Input: op, Call: int64(op.Called), Return: int64(returned)}
	}
	model := namesModel.ToModel()
	switch porcupine.CheckOperationsTimeout(model, history, within) {
	case porcupine.Ok:
		return ""
	case porcupine.Unknown:
		return fmt.Sprintf("%d calls could not be checked in %s", len(ops), within)
	}
	for _, part := range namesModel.Partition(history) {
		if porcupine.CheckOperationsTimeout(model, part, within) == porcupine.Illegal {
			text := ""
			for _, o := range part {
				op := o.Input.(StreamOp)
				text += fmt.Sprintf("; [%s, %s] %s", op.Called, op.Returned, namesModel.DescribeOperation(op, nil))
			}
			return "no order of these calls explains their answers" + text
		}
	}
	return "no order of the calls explains their answers"
}
